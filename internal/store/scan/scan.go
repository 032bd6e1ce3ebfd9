// Package scan runs a query and turns its rows into Go values. It knows no table and no engine.
package scan

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"iter"
)

// ErrNotFound is wrapped by the error of One if there is no row.
var ErrNotFound = errors.New("not in the store")

// Querier reads rows: the readers' connections, or a transaction of the writer.
type Querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (Rows, error)
}

// Rows is the part of *sql.Rows that the store uses.
type Rows interface {
	Row
	Next() bool
	Err() error
	Close() error
}

// WrapRows turns the result of a query into [Rows].
func WrapRows(r *sql.Rows, err error) (Rows, error) {
	if err != nil {
		return nil, err
	}
	return sqlRows{r}, nil
}

type sqlRows struct{ *sql.Rows }

// Scan implements Row.
func (r sqlRows) Scan(dest ...any) error { return ReadRow(r.Rows, dest...) }

// ReadRow is [sql.Rows.Scan], but turns empty byte strings into nil.
func ReadRow(r *sql.Rows, dest ...any) error {
	err := r.Scan(dest...)
	for _, d := range dest {
		if b, ok := d.(*[]byte); ok && len(*b) == 0 {
			*b = nil
		}
	}
	return err
}

// Conn is a *sql.Conn or a *sql.Tx.
type Conn interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// On returns a Querier that reads on a bare connection, outside of the writer's transactions.
func On(conn Conn) Querier { return connQuerier{conn} }

type connQuerier struct{ conn Conn }

// QueryContext implements Querier.
func (c connQuerier) QueryContext(ctx context.Context, query string, args ...any) (Rows, error) {
	return WrapRows(c.conn.QueryContext(ctx, query, args...))
}

// Row is the current row of a query. On every engine, an empty byte string scans as nil.
type Row interface{ Scan(dest ...any) error }

// Each yields the rows of a query; it ends after the first error.
func Each[T any](ctx context.Context, q Querier, scan func(Row) (T, error), query string, args ...any) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		rows, err := q.QueryContext(ctx, query, args...)
		if err != nil {
			yield(none, fmt.Errorf("read the store: %w", err))
			return
		}
		defer func() { _ = rows.Close() }() // only read from
		for rows.Next() {
			v, err := scan(rows)
			if err != nil {
				yield(none, fmt.Errorf("read the store: %w", err))
				return
			}
			if !yield(v, nil) {
				return
			}
		}
		if err := rows.Err(); err != nil {
			yield(none, fmt.Errorf("read the store: %w", err))
		}
	}
}

// Paged yields rows as Each does, but reads size rows at a time, so that a slow caller holds neither a
// connection nor a snapshot. page returns the rows after last, which is nil at first.
func Paged[T any](size int, page func(last *T) ([]T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var last *T
		for {
			rows, err := page(last)
			if err != nil {
				var none T
				yield(none, err)
				return
			}
			for _, v := range rows {
				if !yield(v, nil) {
					return
				}
			}
			if len(rows) < size {
				return
			}
			last = &rows[len(rows)-1]
		}
	}
}

// All returns the rows of a query.
func All[T any](ctx context.Context, q Querier, scan func(Row) (T, error), query string, args ...any) ([]T, error) {
	var out []T
	for v, err := range Each(ctx, q, scan, query, args...) {
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

// One returns the first row; without any, the error wraps ErrNotFound and names what.
func One[T any](ctx context.Context, q Querier, scan func(Row) (T, error), what, query string, args ...any) (T, error) {
	var none T
	for v, err := range Each(ctx, q, scan, query, args...) {
		return v, err
	}
	return none, fmt.Errorf("%s: %w", what, ErrNotFound)
}

// Int reads a row of one integer.
func Int(s Row) (int64, error) {
	var n int64
	err := s.Scan(&n)
	return n, err
}

// Text reads a row of one text.
func Text(s Row) (string, error) {
	var t string
	err := s.Scan(&t)
	return t, err
}

// Bytes reads a row of one byte string.
func Bytes(s Row) ([]byte, error) {
	var b []byte
	err := s.Scan(&b)
	return b, err
}
