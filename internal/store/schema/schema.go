// Package schema has the numbered migrations of the store, and applies them. They are in PostgreSQL's dialect,
// which each engine translates.
package schema

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/store/engine"
	"dominion/internal/store/meta"
	"dominion/internal/text/lazyregexp"
)

// metaSchema holds the number of migrations that the store has had.
var metaSchema = meta.NewKey[int]("schema", positiveDecimal, meta.Fail)

func positiveDecimal() meta.Encoding[int] {
	return meta.Encoding[int]{
		Encode: func(n int) (string, error) { return strconv.Itoa(n), nil },
		Decode: func(text string) (int, error) {
			n, err := strconv.Atoi(text)
			if err != nil || n < 1 {
				return 0, fmt.Errorf("the store has an invalid schema version %q", text)
			}
			return n, nil
		},
	}
}

//go:embed migrations/*.sql
var migrations embed.FS

// Migrate brings the schema to this program's version, one transaction for
// each step. A schema of a newer program is refused.
func Migrate(ctx context.Context, e engine.Engine, conn *sql.Conn) error {
	have, err := Version(ctx, e, conn)
	if err != nil {
		return err
	}
	steps, err := Steps(have)
	if err != nil {
		return err
	}
	for i, text := range steps[have:] {
		if err := step(ctx, conn, e.TranslateDDL(text), have+i+1); err != nil {
			return fmt.Errorf("upgrade the schema to version %d: %w", have+i+1, err)
		}
	}
	return nil
}

// Steps returns all migrations. It fails if have, a store's version, is newer than they are.
func Steps(have int) ([]string, error) {
	names, err := fs.Glob(migrations, "migrations/*.sql")
	if err != nil {
		return nil, err
	}
	if have > len(names) {
		return nil, fmt.Errorf("the store has schema version %d, written by a newer program; this program supports "+
			"up to version %d", have, len(names))
	}
	steps := make([]string, len(names))
	for i, name := range names {
		text, err := migrations.ReadFile(name)
		if err != nil {
			return nil, err
		}
		steps[i] = string(text)
	}
	return steps, nil
}

// Version is 0 for an empty database.
func Version(ctx context.Context, e engine.Engine, conn *sql.Conn) (int, error) {
	tables, err := e.ListTables(ctx, conn)
	if err != nil || len(tables) == 0 {
		return 0, err
	}
	if !slices.Contains(tables, "meta") {
		return 0, errors.New("the database contains another program's tables")
	}
	version, found, err := metaSchema.Get(ctx, meta.On(conn))
	if err == nil && !found {
		return 0, errors.New("the database has no schema version, so it is not a Dominion store")
	}
	return version, err
}

func step(ctx context.Context, conn *sql.Conn, text string, version int) error {
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, text)
	if err == nil {
		err = metaSchema.Set(ctx, meta.On(tx), version)
	}
	if err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

var createTable = lazyregexp.New(`(?m)^CREATE TABLE (\w+)`)

// ListTables returns the tables that the migrations create, in their order. A database may have others beside them.
func ListTables() ([]string, error) {
	steps, err := Steps(0)
	var names []string
	for _, m := range createTable().FindAllStringSubmatch(strings.Join(steps, "\n"), -1) {
		names = append(names, m[1])
	}
	return names, err
}
