package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"iter"
	"time"
)

// ErrNotFound is wrapped by every method that finds no such row.
var ErrNotFound = errors.New("not in the store")

// A querier reads rows: the readers' connections, or a transaction of the writer.
type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (rows, error)
}

// rows is the part of *sql.Rows that this package uses.
type rows interface {
	scanner
	Next() bool
	Err() error
	Close() error
}

// someRows keeps a nil *sql.Rows from becoming a non-nil interface.
func someRows(r *sql.Rows, err error) (rows, error) {
	if err != nil {
		return nil, err
	}
	return r, nil
}

// connQuerier reads on a connection outside of a transaction.
type connQuerier struct{ conn *sql.Conn }

// QueryContext implements querier.
func (c connQuerier) QueryContext(ctx context.Context, query string, args ...any) (rows, error) {
	return someRows(c.conn.QueryContext(ctx, query, args...))
}

// reader has the methods that read tables. Through DB they see committed data, through Tx the state of the
// transaction.
type reader struct{ q querier }

// scanner is a row.
type scanner interface{ Scan(dest ...any) error }

// each yields the rows of a query; it ends after the first error.
func each[T any](ctx context.Context, q querier, scan func(scanner) (T, error), query string, args ...any) iter.Seq2[T, error] {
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

// paged yields rows as each does, but reads size rows at a time, so that a slow caller holds neither a
// connection nor a snapshot. page returns the rows after last, which is nil at first.
func paged[T any](size int, page func(last *T) ([]T, error)) iter.Seq2[T, error] {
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

func all[T any](ctx context.Context, q querier, scan func(scanner) (T, error), query string, args ...any) ([]T, error) {
	var out []T
	for v, err := range each(ctx, q, scan, query, args...) {
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

// one returns the first row; without any, the error wraps ErrNotFound and names what.
func one[T any](ctx context.Context, q querier, scan func(scanner) (T, error), what, query string, args ...any) (T, error) {
	var none T
	for v, err := range each(ctx, q, scan, query, args...) {
		return v, err
	}
	return none, fmt.Errorf("%s: %w", what, ErrNotFound)
}

func scanInt(s scanner) (int64, error) {
	var n int64
	err := s.Scan(&n)
	return n, err
}

func scanText(s scanner) (string, error) {
	var t string
	err := s.Scan(&t)
	return t, err
}

func scanBytes(s scanner) ([]byte, error) {
	var b []byte
	err := s.Scan(&b)
	return b, err
}

// at scans a column of milliseconds.
type at struct{ t *time.Time }

// Scan implements sql.Scanner.
func (a at) Scan(src any) error {
	n, ok := src.(int64)
	if !ok {
		return fmt.Errorf("a time is stored as %T", src)
	}
	*a.t = fromMS(n)
	return nil
}

// flag scans a column of 0 or 1.
type flag struct{ b *bool }

// Scan implements sql.Scanner.
func (f flag) Scan(src any) error {
	n, ok := src.(int64)
	if !ok {
		return fmt.Errorf("a flag is stored as %T", src)
	}
	*f.b = n != 0
	return nil
}

func ms(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func fromMS(n int64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.UnixMilli(n)
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// bytesOrEmpty is for NOT NULL columns.
func bytesOrEmpty(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
