package snapshot

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"dominion/audit"
	"dominion/internal/store"
	"dominion/internal/store/engine"
	"dominion/internal/store/postgres"
	"dominion/internal/store/scan"
	"dominion/internal/store/schema"
	"dominion/internal/store/sqlite"
)

// Copied is the result of Copy.
type Copied struct {
	Tables int
	Rows   int64
	Log    *audit.Report // the verification of the copy
}

// Copy copies a store to an empty database and verifies the audit log there as DB.Verify does, with the
// keys and the checkpoint of opt. The copy is one transaction. Neither database may be in use. progress is
// called periodically, with what set to "rows copied" or "records verified".
func Copy(ctx context.Context, from, to string, opt store.Options, progress func(done, total int64, what string)) (Copied, error) {
	src, err := openSide(ctx, from, true)
	if err != nil {
		return Copied{}, fmt.Errorf("open store %s: %w", from, err)
	}
	defer src.close()
	dst, err := openSide(ctx, to, false)
	if err != nil {
		return Copied{}, fmt.Errorf("open store %s: %w", to, err)
	}
	defer dst.close() // rolls back unless committed
	c := copier{src: src, dst: dst, progress: progress}
	if err := c.prepare(ctx); err != nil {
		return Copied{}, err
	}
	if _, err := dst.conn.ExecContext(ctx, "BEGIN"); err != nil {
		return Copied{}, fmt.Errorf("write store %s: %w", dst.engine, err)
	}
	if err := c.copy(ctx); err != nil {
		return Copied{}, err
	}
	if err := c.verify(ctx, opt); err != nil {
		return Copied{}, err
	}
	if _, err := dst.conn.ExecContext(ctx, "COMMIT"); err != nil {
		return Copied{}, fmt.Errorf("write store %s: %w", dst.engine, err)
	}
	return c.did, nil
}

// side is the source or the destination of a copy.
type side struct {
	engine  engine.Engine
	conn    *sql.Conn
	tables  []string
	release func() error
}

func openSide(ctx context.Context, place string, there bool) (*side, error) {
	e, err := store.EngineOf(place)
	if err != nil {
		return nil, err
	}
	if _, file := e.(sqlite.File); file && there { // opening would create it
		if _, err := os.Stat(place); errors.Is(err, fs.ErrNotExist) {
			return nil, errors.New("the database file does not exist")
		}
	}
	l, err := e.Connect(ctx)
	if err != nil {
		return nil, err
	}
	s := &side{engine: e, conn: l.Raw(), release: l.Close}
	if s.tables, err = e.ListTables(ctx, s.conn); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return s, nil
}

func (s *side) close() { _ = s.release() } // nothing is left to commit

// QueryContext implements scan.Querier, in and outside of a transaction.
func (s *side) QueryContext(ctx context.Context, query string, args ...any) (scan.Rows, error) {
	if !s.escapes() {
		return scan.On(s.conn).QueryContext(ctx, query, args...)
	}
	return postgres.Query(ctx, s.conn, query, args...)
}

// escapes reports whether texts are stored escaped.
func (s *side) escapes() bool {
	_, ok := s.engine.(*postgres.Database)
	return ok
}

type copier struct {
	src, dst *side
	progress func(done, total int64, what string)
	version  int // of the schema
	total    int64
	did      Copied
}

// prepare checks that the source is a store and the destination is empty, and counts the rows.
func (c *copier) prepare(ctx context.Context) (err error) {
	if len(c.dst.tables) > 0 {
		return fmt.Errorf("%s already contains tables; specify an empty database", c.dst.engine)
	}
	if c.version, err = schema.Version(ctx, c.src.engine, c.src.conn); err != nil {
		return fmt.Errorf("open store %s: %w", c.src.engine, err)
	}
	if c.version == 0 {
		return fmt.Errorf("%s is empty: there is no store to copy", c.src.engine)
	}
	for _, name := range c.src.tables {
		n, err := scan.One(ctx, c.src, scan.Int, name, "SELECT count(*) FROM "+name)
		if err != nil {
			return err
		}
		c.total += n
	}
	return nil
}

// copy creates the schema at the source's version and fills it.
func (c *copier) copy(ctx context.Context) error {
	steps, err := schema.Steps(c.version)
	if err != nil {
		return err
	}
	for _, text := range append(steps[:c.version], "DELETE FROM meta") {
		if _, err := c.dst.conn.ExecContext(ctx, c.dst.engine.TranslateDDL(text)); err != nil {
			return fmt.Errorf("create the schema in %s: %w", c.dst.engine, err)
		}
	}
	for _, name := range c.src.tables {
		if err := c.table(ctx, name); err != nil {
			return fmt.Errorf("copy table %s: %w", name, err)
		}
		c.did.Tables++
	}
	return nil
}

const (
	copyRows  = 50      // at most, in one INSERT
	copyBytes = 1 << 20 // an INSERT of this size gets no more rows
)

func (c *copier) table(ctx context.Context, name string) error {
	found, err := c.src.conn.QueryContext(ctx, "SELECT * FROM "+name) //nolint:gosec // a table of this program
	if err != nil {
		return err
	}
	defer found.Close()
	columns, err := found.Columns()
	if err != nil {
		return err
	}
	head := "INSERT INTO " + name + " (" + strings.Join(columns, ", ") + ") VALUES "
	var args []any
	size := 0
	flush := func() error {
		n := len(args) / len(columns)
		if n == 0 {
			return nil
		}
		if _, err := c.dst.conn.ExecContext(ctx, head+c.dst.engine.Placeholders(n, len(columns)), args...); err != nil {
			return err
		}
		c.did.Rows += int64(n)
		args, size = args[:0], 0
		c.progress(c.did.Rows, c.total, "rows copied")
		return nil
	}
	row, places := make([]any, len(columns)), make([]any, len(columns))
	for i := range row {
		places[i] = &row[i]
	}
	for found.Next() {
		if err := found.Scan(places...); err != nil {
			return err
		}
		for _, v := range row {
			v, n := c.value(v)
			args, size = append(args, v), size+n
		}
		if len(args) >= copyRows*len(columns) || size >= copyBytes {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return errors.Join(found.Err(), flush())
}

// value converts a value for the destination, and also returns its size.
func (c *copier) value(v any) (any, int) {
	switch v := v.(type) {
	case string:
		if c.src.escapes() {
			v = postgres.Unescape(v)
		}
		if c.dst.escapes() {
			v = postgres.Escape(v)
		}
		return v, len(v)
	case []byte:
		if v == nil {
			v = []byte{} // NULL does not scan as []byte
		}
		return v, len(v)
	}
	return v, 8
}

// verify checks the log in the destination.
func (c *copier) verify(ctx context.Context, opt store.Options) (err error) {
	if c.did.Log, err = store.NewReader(c.dst).VerifyLog(ctx, opt, c.progress); err != nil {
		return err
	}
	if p := c.did.Log.Problem; p != nil {
		return fmt.Errorf("the audit log of %s failed verification, so nothing was copied: %s", c.src.engine, p.What)
	}
	return nil
}
