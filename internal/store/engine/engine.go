// Package engine is the contract between the store and a database: the writer's link, the readers, and the faults
// that the writer tells apart. Packages sqlite and postgres implement it.
package engine

import (
	"context"
	"database/sql"

	"dominion/internal/store/scan"
)

// Engine is a SQLite file or a PostgreSQL database.
type Engine interface {
	// String names the database for messages, without secrets.
	String() string
	// Connect opens the writer's connection. There is only one at a time.
	Connect(ctx context.Context) (Link, error)
	// OpenReaders opens the read pool.
	OpenReaders(ctx context.Context) (Readers, error)
	// TranslateDDL translates a migration from PostgreSQL's dialect into the engine's.
	TranslateDDL(text string) string
	// ListTables returns the names of all tables.
	ListTables(ctx context.Context, conn *sql.Conn) ([]string, error)
	// SizeQuery returns a query for the bytes of all tables and their indexes.
	SizeQuery() string
	// Placeholders returns the placeholders for an INSERT's rows: "($1, $2), ($3, $4)".
	Placeholders(rows, width int) string
}

// Link is the writer's connection. It runs one group's transaction at a time, from Begin to Commit. In a
// group of several ops, each op runs between Mark and Release or Undo.
type Link interface {
	scan.Querier // in the transaction
	// Ready is called once, after the migrations and before the first transaction.
	Ready(ctx context.Context) error
	// Begin starts a transaction. again is set when the group is retried after faultAgain.
	Begin(ctx context.Context, again bool) error
	// Exec writes. The write, and so its error, may be deferred until the next query or flush.
	Exec(ctx context.Context, query string, args ...any) error
	// Insert writes rows as Exec does, and takes ownership of args.
	Insert(ctx context.Context, t Into, args []any) error
	// ExecCount writes and returns the number of changed rows.
	ExecCount(ctx context.Context, query string, args ...any) (int64, error)
	// Mark begins an op.
	Mark(ctx context.Context) error
	// Release ends an op and keeps its writes.
	Release(ctx context.Context) error
	// Undo ends an op and discards its writes.
	Undo(ctx context.Context) error
	// Flush sends the deferred writes.
	Flush(ctx context.Context) error
	Commit(ctx context.Context) error
	Rollback(ctx context.Context) error
	// Raw returns the connection, for use outside of these transactions.
	Raw() *sql.Conn
	Close() error
}

// Readers are a querier with connections of its own.
type Readers interface {
	scan.Querier
	Close() error
}

// ReaderConns is the size of the read pool.
const ReaderConns = 4
