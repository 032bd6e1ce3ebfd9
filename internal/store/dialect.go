package store

import (
	"context"
	"database/sql"
	"errors"
	"strings"
)

// An engine is a database of one kind: a file of SQLite's, or a database of a
// PostgreSQL server.
type engine interface {
	// String names the place for people, without secrets.
	String() string
	// link makes the writer's connection, of which there is one at a time.
	link(ctx context.Context) (link, error)
	// readers makes the connections of those who only read.
	readers(ctx context.Context) (readers, error)
	// ddl turns the words of a migration, which are PostgreSQL's, into the engine's.
	ddl(text string) string
	// tables gives the names of all tables.
	tables(ctx context.Context, conn *sql.Conn) ([]string, error)
	// places gives the places of an INSERT's rows: "($1, $2), ($3, $4)".
	places(rows, width int) string
}

// engineOf returns the engine of a place: the URL of a database, or a file's path.
func engineOf(place string) (engine, error) {
	if IsURL(place) {
		return newPostgres(place)
	}
	return sqliteFile(place), nil
}

// IsURL reports whether a place is the URL of a database and not a file's path.
func IsURL(place string) bool {
	return strings.HasPrefix(place, "postgres://") || strings.HasPrefix(place, "postgresql://")
}

// A link is the writer's connection. It carries out the transaction of one
// group at a time; the ops of a group of several are between begin and commit,
// each between mark and release or undo.
type link interface {
	querier // in the transaction
	// ready is called once, when the schema is there, before the first transaction.
	ready(ctx context.Context) error
	// begin starts a transaction. again says that this group failed before, for
	// faultAgain.
	begin(ctx context.Context, again bool) error
	// exec writes, at the latest before the next query or at flush; an error may
	// come as late.
	exec(ctx context.Context, query string, args ...any) error
	// insert writes rows as exec writes, and keeps args.
	insert(ctx context.Context, t into, args []any) error
	// execCount writes and gives how many rows it changed.
	execCount(ctx context.Context, query string, args ...any) (int64, error)
	mark(ctx context.Context) error
	release(ctx context.Context) error
	undo(ctx context.Context) error
	flush(ctx context.Context) error
	commit(ctx context.Context) error
	rollback(ctx context.Context) error
	// raw is for what happens outside of these transactions.
	raw() *sql.Conn
	close() error
}

// readers are a querier with connections of its own.
type readers interface {
	querier
	close() error
}

// fault says what an error of the engine means for the store.
type fault int

const (
	faultNone    fault = iota // the write's own error
	faultFull                 // no room: this group fails, a later one may succeed
	faultIO                   // the disk or its file failed: this group fails
	faultDamaged              // the file is not what was written
	faultFsync                // what is durable is not known: nothing is written until restart
	faultAway                 // the connection is lost: nothing is written until there is another
	faultFenced               // somebody else writes to the database: nothing is written until restart
	faultAgain                // nothing is wrong with the database: the group has to run once more
)

// engineError is an error of an engine that says itself what it means.
type engineError struct {
	fault
	err error
}

func (f *engineError) Error() string { return f.err.Error() }
func (f *engineError) Unwrap() error { return f.err }

// faultOf classifies an error of the engine, wherever it is in err's chain.
func faultOf(err error) fault {
	if f, ok := errors.AsType[*engineError](err); ok {
		return f.fault
	}
	var coded interface{ Code() int }
	if errors.As(err, &coded) {
		return sqliteFault(coded.Code())
	}
	return faultNone
}
