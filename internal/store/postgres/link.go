package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"dominion/internal/store/engine"
	"dominion/internal/store/scan"
)

// postgresLink queues writes and sends them in a batch, because a round trip costs as much as many rows.
// The error of a write may therefore arrive after its op has ended. The whole group is then retried
// without batching, each op in a savepoint.
type postgresLink struct {
	place *Database
	pool  *sql.DB
	conn  *sql.Conn
	pg    *pgconn.PgConn // conn without database/sql's locks, for reading its state

	backend      string      // the pid of the session's process on the server
	pooled       bool        // a pooler stands between this link and the server
	unreplicated atomic.Bool // see noteWarning

	inserts engine.Inserts

	queued  []statement
	size    int   // bytes of queued
	changed int64 // rows changed by the last statement sent
	begun   bool  // the transaction has begun on the server
	wrote   bool  // it changed rows
	again   bool  // see Begin
	failed  error // the first statement error; it aborts the transaction, or with again only the op

	// State of the current op.
	first int  // where it begins in queued
	dirty bool // it changed rows on the server
}

// statement is a query with its arguments, or rows for a table.
type statement struct {
	query string
	into  engine.Into
	args  []any
}

// maxQueued is the number of queued bytes that forces a flush.
const maxQueued = 1 << 20

// copiedRows is the row count from which COPY is used. It takes two more round trips, but a third of the
// time for each row.
const copiedRows = 256

func (l *postgresLink) Begin(_ context.Context, again bool) error {
	p := l.place
	p.groups++
	p.next = p.run + "/" + strconv.FormatUint(p.groups, 10)
	l.queued = append(l.queued[:0],
		statement{query: "BEGIN"},
		statement{query: "UPDATE meta SET value = $1 WHERE name = 'writer' AND value = $2", args: []any{p.next, p.stamp}})
	l.size, l.begun, l.wrote, l.again, l.failed = 0, false, false, again, nil
	l.first, l.dirty = len(l.queued), false
	return nil
}

func (l *postgresLink) Exec(ctx context.Context, query string, args ...any) error {
	return l.queueStatement(ctx, statement{query: query, args: args})
}

func (l *postgresLink) Insert(ctx context.Context, t engine.Into, args []any) error {
	return l.queueStatement(ctx, statement{into: t, args: args})
}

func (l *postgresLink) queueStatement(ctx context.Context, s statement) error {
	l.add(s)
	if l.again || l.size > maxQueued {
		return l.Flush(ctx)
	}
	return l.failed
}

func (l *postgresLink) add(s statement) {
	s.args = escapeAll(s.args)
	for _, a := range s.args {
		switch a := a.(type) {
		case string:
			l.size += len(a)
		case []byte:
			l.size += len(a)
		}
	}
	l.queued = append(l.queued, s)
}

func (l *postgresLink) ExecCount(ctx context.Context, query string, args ...any) (int64, error) {
	l.add(statement{query: query, args: args})
	return l.send(ctx)
}

// QueryContext implements scan.Querier. The rows occupy the only connection, so the caller must close them
// before the next statement.
func (l *postgresLink) QueryContext(ctx context.Context, query string, args ...any) (scan.Rows, error) {
	if err := l.Flush(ctx); err != nil {
		return nil, err
	}
	if l.pg.IsBusy() { // database/sql would wait for ever
		return nil, errors.New("the result of the previous query is still open")
	}
	out, err := l.conn.QueryContext(ctx, query, escapeAll(args)...)
	if err != nil {
		return nil, l.fail(err)
	}
	return postgresRows{out}, nil
}

func (l *postgresLink) Mark(ctx context.Context) error {
	l.first, l.dirty = len(l.queued), false
	if !l.again {
		return nil
	}
	return l.Exec(ctx, "SAVEPOINT op")
}

func (l *postgresLink) Release(ctx context.Context) error {
	if !l.again || l.failed != nil {
		return l.failed
	}
	return l.Exec(ctx, "RELEASE op")
}

func (l *postgresLink) Undo(ctx context.Context) error {
	if l.again {
		l.failed = nil
		return errors.Join(l.Exec(ctx, "ROLLBACK TO op"), l.Exec(ctx, "RELEASE op"))
	}
	if l.dirty || l.failed != nil {
		return engine.WithFault(engine.FaultAgain, errors.New("an op has to be taken back"))
	}
	l.queued = l.queued[:l.first]
	return nil
}

func (l *postgresLink) Flush(ctx context.Context) error {
	_, err := l.send(ctx)
	return err
}

// send runs the queued statements and returns the number of rows that the last one changed.
func (l *postgresLink) send(ctx context.Context) (int64, error) {
	if l.failed != nil || len(l.queued) == 0 {
		return 0, l.failed
	}
	l.changed = 0
	err := l.direct(func(c *pgx.Conn) error { return l.sendAll(ctx, c) })
	l.begun = true
	clear(l.queued)
	l.queued, l.size, l.first = l.queued[:0], 0, 0
	if err != nil {
		return 0, l.fail(err)
	}
	return l.changed, nil
}

func (l *postgresLink) sendAll(ctx context.Context, c *pgx.Conn) error {
	b := new(pgx.Batch)
	for i := 0; i < len(l.queued); i++ {
		s := l.queued[i]
		if s.query != "" {
			b.Queue(s.query, s.args...).Exec(func(tag pgconn.CommandTag) error { return l.noteChanged(i, tag.RowsAffected()) })
			continue
		}
		parts := [][]any{s.args} // merge consecutive inserts into one table
		for ; i+1 < len(l.queued) && l.queued[i+1].into == s.into; i++ {
			parts = append(parts, l.queued[i+1].args)
		}
		rows := slices.Concat(parts...)
		if len(rows) < copiedRows*s.into.Width() {
			_ = l.inserts.Each(s.into, rows, func(query string, args []any) error { // queueing cannot fail
				b.Queue(query, args...).Exec(func(tag pgconn.CommandTag) error { return l.noteChanged(i, tag.RowsAffected()) })
				return nil
			})
			continue
		}
		if err := c.SendBatch(ctx, b).Close(); err != nil {
			return err
		}
		b = new(pgx.Batch)
		n, err := copyIn(ctx, c, s.into, rows)
		if err != nil {
			return err
		}
		if err := l.noteChanged(i, n); err != nil {
			return err
		}
	}
	return c.SendBatch(ctx, b).Close()
}

func copyIn(ctx context.Context, c *pgx.Conn, t engine.Into, args []any) (int64, error) {
	width := t.Width()
	return c.CopyFrom(ctx, pgx.Identifier{t.Table}, strings.Split(t.Columns, ", "), pgx.CopyFromSlice(len(args)/width, func(i int) ([]any, error) {
		return args[i*width : (i+1)*width], nil
	}))
}

// noteChanged records that statement i of queued changed n rows.
func (l *postgresLink) noteChanged(i int, n int64) error {
	l.changed = n
	switch {
	case !l.begun && i == 1 && n == 0: // the stamp did not match
		return engine.WithFault(engine.FaultFenced, errors.New("its newest write is not ours"))
	case !l.begun && i <= 1:
	case n > 0:
		l.wrote = true
		l.dirty = l.dirty || i >= l.first
	}
	return nil
}

func (l *postgresLink) Commit(ctx context.Context) error {
	if !l.wrote { // not worth an fsync
		if err := l.Rollback(ctx); engine.FaultOf(err) != engine.FaultAway { // the next group detects a lost link
			return err
		}
		return nil
	}
	l.unreplicated.Store(false)
	tag, err := l.simple(ctx, "COMMIT")
	if err != nil {
		return err
	}
	if l.unreplicated.Load() { // treated as a lost answer: reconnecting waits for the standby again
		return engine.WithFault(engine.FaultAway, errUnreplicated)
	}
	if tag != "COMMIT" {
		return fmt.Errorf("the server answered the commit with %q", tag)
	}
	l.place.stamp = l.place.next
	return nil
}

var errUnreplicated = errors.New("the wait for a synchronous standby was cancelled")

// noteWarning notices when pg_cancel_backend ends a commit's wait for a synchronous standby. The server
// then reports success, with a warning. That warning has no code of its own, and its text is translated.
func (l *postgresLink) noteWarning(_ *pgconn.PgConn, n *pgconn.Notice) {
	if n.Routine == "SyncRepWaitForLSN" {
		l.unreplicated.Store(true)
	}
}

func (l *postgresLink) Rollback(ctx context.Context) error {
	l.queued = l.queued[:0]
	if !l.begun {
		return nil
	}
	_, err := l.simple(ctx, "ROLLBACK")
	return err
}

// simple runs a statement without arguments and returns its command tag.
func (l *postgresLink) simple(ctx context.Context, query string) (tag string, err error) {
	err = l.direct(func(c *pgx.Conn) error {
		t, err := c.Exec(ctx, query)
		tag = t.String()
		return err
	})
	if err != nil {
		return "", l.fail(err)
	}
	return tag, nil
}

func (l *postgresLink) Raw() *sql.Conn { return l.conn }

func (l *postgresLink) Close() error {
	return errors.Join(l.conn.Close(), l.pool.Close())
}

// direct calls f with the pgx connection, because database/sql has no batches.
func (l *postgresLink) direct(f func(*pgx.Conn) error) error {
	return l.conn.Raw(func(c any) error {
		conn, ok := c.(*stdlib.Conn)
		if !ok {
			return fmt.Errorf("the database driver returned an unexpected connection type %T", c)
		}
		return f(conn.Conn())
	})
}

// fail records that a statement failed, which aborts the transaction.
func (l *postgresLink) fail(err error) error {
	f := postgresFault(err)
	if _, told := errors.AsType[*pgconn.PgError](err); !told && f == engine.FaultAway && !l.pg.IsClosed() {
		f = engine.FaultNone // the driver refuses the statement
	}
	if f == engine.FaultNone && !l.again {
		f = engine.FaultAgain
	}
	if f != engine.FaultNone {
		err = engine.WithFault(f, ShortenError(err))
	}
	l.failed = err
	return err
}

// postgresFault classifies an error by its code (PostgreSQL's documentation, appendix A). An error that is
// not from the server counts as a lost connection.
func postgresFault(err error) engine.Fault {
	if f, ok := errors.AsType[*engine.Error](err); ok {
		return f.Fault
	}
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return engine.FaultAway
	}
	switch pg.Code {
	case "40001", "40P01": // serialization failure, deadlock
		return engine.FaultAgain
	case "53100":
		return engine.FaultFull
	case "XX001", "XX002":
		return engine.FaultDamaged
	case "25006", "53300": // it became a standby; too many connections
		return engine.FaultAway
	case "26000", "42P05": // a prepared statement is missing, or exists: a pooler has changed the session
		return engine.FaultAway
	case "57014", "42501", "25P03": // a server timeout, missing rights
		return engine.FaultIO
	}
	switch pg.Code[:2] {
	case "08", "57": // connection; an operator stops the server
		return engine.FaultAway
	case "53", "58": // insufficient resources, system error
		return engine.FaultIO
	}
	return engine.FaultNone
}

// ShortenError shortens a connection error, which lists every attempt, to its last line.
func ShortenError(err error) error {
	if d, ok := errors.AsType[*dialError](err); ok {
		return errors.New(d.Error())
	}
	if c, ok := errors.AsType[*pgconn.ConnectError](err); ok {
		lines := strings.Split(c.Unwrap().Error(), "\n")
		return errors.New(strings.TrimSpace(lines[len(lines)-1]))
	}
	return err
}
