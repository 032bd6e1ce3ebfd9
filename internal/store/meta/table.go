package meta

import (
	"context"
	"errors"
	"log/slog"

	"dominion/internal/store/scan"
)

// Reader is a store or one of its transactions.
type Reader interface{ MetaForReading() Table }

// Writer is a transaction of a store.
type Writer interface{ MetaForWriting() Table }

// Table is a connection to the table. Only a declared key can read or write through it.
type Table struct {
	q    scan.Querier
	exec func(ctx context.Context, statement string, args ...any) error
	log  *slog.Logger

	isUnmigrated bool
}

// NewTable returns a Table that reads with q, writes with exec, and logs damage. That of a Reader needs no exec.
func NewTable(q scan.Querier, exec func(context.Context, string, ...any) error, log *slog.Logger) Table {
	return Table{q: q, exec: exec, log: log}
}

// On returns the Table of a bare connection. It has no log, so it suits only keys with the rule Fail.
func On(conn scan.Conn) Table {
	exec := func(ctx context.Context, statement string, args ...any) error {
		_, err := conn.ExecContext(ctx, statement, args...)
		return err
	}
	return NewTable(scan.On(conn), exec, slog.New(slog.DiscardHandler))
}

// OnUnmigrated is On for the check of a store whose families are still in the table meta. Of them, only All works.
func OnUnmigrated(conn scan.Conn) Table {
	t := On(conn)
	t.isUnmigrated = true
	return t
}

// MetaForReading implements Reader.
func (t Table) MetaForReading() Table { return t }

// MetaForWriting implements Writer.
func (t Table) MetaForWriting() Table { return t }

func (t Table) readText(ctx context.Context, p place) (text string, found bool, err error) {
	text, err = scan.One(ctx, t.q, scan.Text, p.Name(), p.fill("SELECT value FROM %s WHERE %s = $1"), p.id)
	if errors.Is(err, scan.ErrNotFound) {
		return "", false, nil
	}
	return text, err == nil, err
}

func (t Table) readFamily(ctx context.Context, prefix string) ([]row, error) {
	if t.isUnmigrated {
		const query = "SELECT substr(name, $1 + 1), value FROM meta WHERE substr(name, 1, $1) = $2 ORDER BY name"
		return scan.All(ctx, t.q, scanRow, query, len(prefix), prefix)
	}
	return scan.All(ctx, t.q, scanRow, "SELECT id, value FROM "+TableOf(prefix)+" ORDER BY id")
}

type row struct{ id, text string }

func scanRow(s scan.Row) (r row, err error) {
	err = s.Scan(&r.id, &r.text)
	return r, err
}
