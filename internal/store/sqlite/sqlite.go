// Package sqlite is the engine for a SQLite file. It also handles the files beside it: the write-ahead log, its
// index, and the reserve for a full disk.
package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"dominion/internal/store/engine"
	"dominion/internal/store/scan"
)

// File is the path of a SQLite file.
type File string

// String implements engine.Engine.
func (f File) String() string { return string(f) }

// TranslateDDL implements engine.Engine. A BIGINT key becomes the row id, and BYTEA becomes BLOB.
func (File) TranslateDDL(text string) string {
	return strings.NewReplacer("BIGINT NOT NULL PRIMARY KEY", "INTEGER PRIMARY KEY", "BYTEA", "BLOB").Replace(text)
}

// Placeholders implements engine.Engine. Other statements use numbered placeholders ($1), which both engines accept.
// Here they would cost a fifth of the time of storing results.
func (File) Placeholders(rows, width int) string {
	row := "(?" + strings.Repeat(", ?", width-1) + ")"
	return row + strings.Repeat(", "+row, rows-1)
}

// ListTables implements engine.Engine.
func (File) ListTables(ctx context.Context, conn *sql.Conn) ([]string, error) {
	return scan.All(ctx, scan.On(conn), scan.Text, "SELECT name FROM sqlite_master WHERE type = 'table'")
}

// SizeQuery implements engine.Engine. It leaves out the free pages.
func (File) SizeQuery() string {
	return "SELECT (page_count - freelist_count) * page_size " +
		"FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
}

// Connect implements engine.Engine.
func (f File) Connect(ctx context.Context) (engine.Link, error) {
	pool, err := sqlitePool(string(f), 1)
	if err != nil {
		return nil, err
	}
	conn, err := pool.Conn(ctx)
	if err != nil {
		return nil, errors.Join(err, pool.Close())
	}
	l := &sqliteLink{
		path: string(f), pool: pool, conn: conn, stmts: make(map[string]*sql.Stmt), inserts: engine.NewInserts(f),
	}
	if err := checkPragmas(ctx, conn); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if _, err := conn.ExecContext(ctx, "PRAGMA schema_version"); err != nil { // the first read creates the index
		return nil, errors.Join(err, l.Close())
	}
	l.releaseIndex = holdIndex(string(f))
	return l, nil
}

// OpenReaders implements engine.Engine.
func (f File) OpenReaders(context.Context) (engine.Readers, error) {
	db, err := sqlitePool(string(f), engine.ReaderConns, "query_only(1)", "cache_size(-4000)")
	if err != nil {
		return nil, err
	}
	return &sqliteReaders{DB: db, stmts: make(map[string]*sql.Stmt)}, nil
}

const busyTimeout = "busy_timeout(5000)"

// sqlitePool opens a pool on the file at path, which it creates with mode 0600 if it is missing. SQLite
// gives the files beside it the same mode.
func sqlitePool(path string, conns int, pragmas ...string) (*sql.DB, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if err := CreatePrivate(path); err != nil {
		return nil, err
	}
	query := url.Values{"_pragma": append([]string{
		busyTimeout, "journal_mode(wal)", "synchronous(full)", "foreign_keys(1)",
		"cache_size(-16000)", "journal_size_limit(67108864)", "trusted_schema(0)",
		"secure_delete(1)", // deleted data may be secret, such as the arguments of closed jobs
	}, pragmas...)}
	pool, err := openPool(path, query.Encode())
	if err != nil {
		return nil, err
	}
	pool.SetMaxOpenConns(conns)
	pool.SetMaxIdleConns(conns)
	return pool, nil
}

// Mode says how OpenExisting opens a file.
type Mode string

const (
	// ReadWrite waits for another writer, and otherwise has SQLite's defaults.
	ReadWrite Mode = "_pragma=" + busyTimeout
	// ReadOnly never removes the write-ahead log, even of an overlord that has lost its lock.
	ReadOnly Mode = "mode=ro&_pragma=" + busyTimeout + "&_pragma=trusted_schema(0)"
	// NoJournal writes to a file that is thrown away unless it gets finished.
	NoJournal Mode = "_pragma=journal_mode(off)&_pragma=synchronous(off)&_pragma=trusted_schema(0)"
)

// OpenExisting returns plain connections to the file, which must exist. The caller closes the pool.
func (f File) OpenExisting(mode Mode) (*sql.DB, error) {
	if _, err := os.Stat(string(f)); errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("the database file does not exist")
	}
	return openPool(string(f), string(mode))
}

func openPool(path, query string) (*sql.DB, error) {
	dsn := url.URL{Scheme: "file", Path: path, OmitHost: true, RawQuery: query}
	connector, err := sqliteConnector(dsn.String())
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(connector), nil
}

// CreatePrivate creates an empty file with mode 0600 unless there is one. It never opens an existing file: closing
// any descriptor drops all POSIX locks that this process has on that file, SQLite's among them.
func CreatePrivate(path string) error {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// sqliteLink runs each statement at once, since there is no round trip to save.
type sqliteLink struct {
	path    string
	pool    *sql.DB
	conn    *sql.Conn
	stmts   map[string]*sql.Stmt // prepared on conn
	inserts engine.Inserts

	releaseIndex func() // see holdIndex; nil until the file is open

	// file is nil until ReleaseFreePages needs it. It then stays open; see CreatePrivate.
	file *os.File
}

func (l *sqliteLink) Ready(context.Context) error             { return nil }
func (l *sqliteLink) Begin(ctx context.Context, _ bool) error { return l.Exec(ctx, "BEGIN IMMEDIATE") }
func (l *sqliteLink) Mark(ctx context.Context) error          { return l.Exec(ctx, "SAVEPOINT op") }
func (l *sqliteLink) Release(ctx context.Context) error       { return l.Exec(ctx, "RELEASE op") }
func (l *sqliteLink) Flush(context.Context) error             { return nil }
func (l *sqliteLink) Commit(ctx context.Context) error        { return l.Exec(ctx, "COMMIT") }
func (l *sqliteLink) Rollback(ctx context.Context) error      { return l.Exec(ctx, "ROLLBACK") }
func (l *sqliteLink) Raw() *sql.Conn                          { return l.conn }

func (l *sqliteLink) Undo(ctx context.Context) error {
	return errors.Join(l.Exec(ctx, "ROLLBACK TO op"), l.Exec(ctx, "RELEASE op"))
}

func (l *sqliteLink) Exec(ctx context.Context, query string, args ...any) error {
	s, err := l.prepare(ctx, query)
	if err != nil {
		return err
	}
	_, err = s.ExecContext(ctx, args...)
	return err
}

func (l *sqliteLink) Insert(ctx context.Context, t engine.Into, args []any) error {
	return l.inserts.Each(t, args, func(query string, args []any) error { return l.Exec(ctx, query, args...) })
}

func (l *sqliteLink) ExecCount(ctx context.Context, query string, args ...any) (int64, error) {
	s, err := l.prepare(ctx, query)
	if err != nil {
		return 0, err
	}
	r, err := s.ExecContext(ctx, args...)
	if err != nil {
		return 0, err
	}
	return r.RowsAffected()
}

// QueryContext implements scan.Querier.
func (l *sqliteLink) QueryContext(ctx context.Context, query string, args ...any) (scan.Rows, error) {
	s, err := l.prepare(ctx, query)
	if err != nil {
		return nil, err
	}
	return scan.WrapRows(s.QueryContext(ctx, args...))
}

// prepare caches every statement for good. Their texts are constant or come in a few lengths.
func (l *sqliteLink) prepare(ctx context.Context, query string) (*sql.Stmt, error) {
	if s, ok := l.stmts[query]; ok {
		return s, nil
	}
	s, err := l.conn.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	l.stmts[query] = s
	return s, nil
}

func (l *sqliteLink) Close() error {
	var err error
	for _, s := range l.stmts {
		err = errors.Join(err, s.Close())
	}
	err = errors.Join(err, l.conn.Close(), l.pool.Close())
	if l.releaseIndex != nil {
		l.releaseIndex()
	}
	if l.file != nil {
		err = errors.Join(err, l.file.Close())
	}
	return err
}

// sqliteReaders prepares each statement once. The texts are constant, and few.
type sqliteReaders struct {
	*sql.DB

	mu    sync.Mutex
	stmts map[string]*sql.Stmt
}

// QueryContext implements scan.Querier.
func (p *sqliteReaders) QueryContext(ctx context.Context, query string, args ...any) (scan.Rows, error) {
	s, err := p.prepare(ctx, query)
	if err != nil {
		return nil, err
	}
	return scan.WrapRows(s.QueryContext(ctx, args...))
}

func (p *sqliteReaders) prepare(ctx context.Context, query string) (*sql.Stmt, error) {
	p.mu.Lock()
	s := p.stmts[query]
	p.mu.Unlock()
	if s != nil {
		return s, nil
	}
	fresh, err := p.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.stmts[query]; s != nil { // another goroutine was faster
		return s, fresh.Close()
	}
	p.stmts[query] = fresh
	return fresh, nil
}

func (p *sqliteReaders) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var err error
	for _, s := range p.stmts {
		err = errors.Join(err, s.Close())
	}
	clear(p.stmts)
	return errors.Join(err, p.DB.Close())
}

// SQLite's result codes (sqlite.org/rescode.html). The low byte is the class.
const (
	codeBusy     = 5 // another program has locked the file
	codeNoMem    = 7
	codeReadOnly = 8
	codeIOErr    = 10
	codeCorrupt  = 11
	codeFull     = 13
	codeCantOpen = 14
	codeNotADB   = 26
	codeFsync    = codeIOErr | 4<<8
	codeDirFsync = codeIOErr | 5<<8
	codeShmSize  = codeIOErr | 19<<8 // the disk has no room for the WAL index to grow
)

// Classify returns the fault of an error of the driver, wherever it is in err's chain.
func Classify(err error) engine.Fault {
	var coded interface{ Code() int }
	if !errors.As(err, &coded) {
		return engine.FaultNone
	}

	switch code := coded.Code(); {
	case code == codeFsync || code == codeDirFsync:
		return engine.FaultFsync
	case code&0xff == codeFull || code == codeShmSize:
		return engine.FaultFull
	case code&0xff == codeIOErr, code&0xff == codeNoMem, code&0xff == codeReadOnly, code&0xff == codeCantOpen,
		code&0xff == codeBusy:
		return engine.FaultIO
	case code&0xff == codeCorrupt, code&0xff == codeNotADB:
		return engine.FaultDamaged
	}
	return engine.FaultNone
}

// checkPragmas checks that the durability settings took effect. Some file systems cannot do WAL.
func checkPragmas(ctx context.Context, conn *sql.Conn) error {
	var mode string
	if err := conn.QueryRowContext(ctx, "PRAGMA journal_mode").Scan(&mode); err != nil {
		return err
	}
	var sync int
	if err := conn.QueryRowContext(ctx, "PRAGMA synchronous").Scan(&sync); err != nil {
		return err
	}
	if mode != "wal" || sync < 2 {
		return fmt.Errorf("the database runs with journal mode %s and synchronous %d, but wal and 2 are required "+
			"(is it on a network file system?)", mode, sync)
	}
	return nil
}
