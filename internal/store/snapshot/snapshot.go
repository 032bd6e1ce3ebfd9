// Package snapshot copies whole stores: into a snapshot, out of one, and from one engine to the other.
//
// A snapshot is a SQLite file with the state of a store at one moment, whatever the store's engine.
package snapshot

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"dominion/audit"
	"dominion/internal/store"
	"dominion/internal/store/engine"
	"dominion/internal/store/meta"
	"dominion/internal/store/postgres"
	"dominion/internal/store/scan"
	"dominion/internal/store/schema"
	"dominion/internal/store/sqlite"
)

// Progress is called periodically during long work. what names the unit, such as "rows copied".
type Progress func(done, total int64, what string)

// Source is a store that is open for reading beside its overlord. It takes no lock that an overlord needs.
type Source struct{ side *side }

// OpenSource opens the store at place, which must exist. The caller closes it.
func OpenSource(ctx context.Context, place string) (*Source, error) {
	s, err := openUnlocked(ctx, place, sqlite.ReadOnly)
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", store.NameOf(place), err)
	}
	return &Source{side: s}, nil
}

// openUnlocked connects without the lock of an overlord. The mode applies to a file.
func openUnlocked(ctx context.Context, place string, mode sqlite.Mode) (*side, error) {
	e, err := store.EngineOf(place)
	if err != nil {
		return nil, err
	}
	if p, ok := e.(*postgres.Database); ok {
		s, err := connectSide(ctx, e, p.OpenPool())
		if err != nil {
			return nil, postgres.ShortenError(err)
		}
		return s, nil
	}
	return openFile(ctx, place, mode)
}

// openSnapshot opens a snapshot for writing. It needs no journal: an unfinished one is thrown away.
func openSnapshot(ctx context.Context, path string) (*side, error) {
	return openFile(ctx, path, sqlite.NoJournal)
}

func openFile(ctx context.Context, path string, mode sqlite.Mode) (*side, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	pool, err := sqlite.File(path).OpenExisting(mode)
	if err != nil {
		return nil, err
	}
	return connectSide(ctx, sqlite.File(path), pool)
}

// connectSide takes ownership of pool.
func connectSide(ctx context.Context, e engine.Engine, pool *sql.DB) (*side, error) {
	conn, err := pool.Conn(ctx)
	if err != nil {
		return nil, errors.Join(err, pool.Close())
	}
	s := &side{engine: e, conn: conn, release: func() error { return errors.Join(conn.Close(), pool.Close()) }}
	if s.tables, err = e.ListTables(ctx, conn); err != nil {
		return nil, errors.Join(err, s.release())
	}
	return s, nil
}

// Close ends the connection.
func (s *Source) Close() { s.side.close() }

// LogID returns the id of the store's audit log, or "" if the database is empty.
func (s *Source) LogID(ctx context.Context) (string, error) {
	version, err := schema.Version(ctx, s.side.engine, s.side.conn)
	if err != nil || version == 0 {
		return "", err
	}
	return store.NewReader(s.side).StoredLogID(ctx)
}

// FindOlder is store.FindOlder. The result is valid until Close.
func (s *Source) FindOlder(ctx context.Context) (*store.Older, error) {
	return store.FindOlder(ctx, s.side.engine, s.side.conn)
}

// AcceptUpgrade calls store.AcceptUpgrade for the store at place. An overlord may be using it.
func AcceptUpgrade(ctx context.Context, place string) error {
	s, err := openUnlocked(ctx, place, sqlite.ReadWrite)
	if err != nil {
		return fmt.Errorf("open store %s: %w", store.NameOf(place), err)
	}
	return errors.Join(store.AcceptUpgrade(ctx, meta.On(s.conn)), s.release())
}

// Size estimates the bytes of a snapshot.
func (s *Source) Size(ctx context.Context) (int64, error) {
	return scan.One(ctx, s.side, scan.Int, "size", s.side.engine.SizeQuery())
}

// CarryRevocations copies the store's refusals into the snapshot that is about to replace it, in one transaction. See
// store.Reader.CarryRevocations.
func (s *Source) CarryRevocations(ctx context.Context, snapshot string) (carried int, err error) {
	dst, err := openFile(ctx, snapshot, sqlite.ReadWrite)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, dst.release()) }()
	tx, err := dst.conn.BeginTx(ctx, nil)
	if err != nil {
		return 0, err
	}
	defer tx.Rollback() //nolint:errcheck // It fails after the commit.

	if carried, err = store.NewReader(s.side).CarryRevocations(ctx, tx); err != nil {
		return 0, err
	}
	return carried, tx.Commit()
}

// Snapshot writes a snapshot to a new file of mode 0600, and sets MetaRestored in it to at. It returns the names
// of other programs' tables that it left out. After an error the caller removes the file.
func (s *Source) Snapshot(ctx context.Context, path string, at time.Time, progress Progress) ([]string, error) {
	leftOut, err := s.snapshot(ctx, path, at, progress)
	if err != nil {
		return nil, fmt.Errorf("copy store %s: %w", s.side.engine, err)
	}
	return leftOut, nil
}

func (s *Source) snapshot(ctx context.Context, path string, at time.Time, progress Progress,
) (leftOut []string, err error) {
	if len(s.side.tables) == 0 {
		return nil, errors.New("the database is empty")
	}
	if err := sqlite.CreatePrivate(path); err != nil {
		return nil, err
	}
	if !s.side.escapes() {
		if _, err := s.side.conn.ExecContext(ctx, "VACUUM INTO $1", path); err != nil {
			return nil, err
		}
	}
	dst, err := openSnapshot(ctx, path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dst.release()) }()
	if s.side.escapes() {
		if _, err := s.side.conn.ExecContext(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"); err != nil {
			return nil, err
		}
		if leftOut, err = copyOwnTables(ctx, s.side, dst, nil, progress); err != nil {
			return nil, err
		}
	}
	// Without the last writer's stamp, a host that was cut off cannot take the restored store for the one it had.
	if err := postgres.MetaWriter.Delete(ctx, meta.On(dst.conn)); err != nil {
		return nil, err
	}
	return leftOut, store.MetaRestored.Set(ctx, meta.On(dst.conn), at.UTC().Format(time.RFC3339))
}

// copyOwnTables copies the tables of a store in one transaction, which begins with the statements of first. It
// returns the names of the source's other tables.
func copyOwnTables(ctx context.Context, src, dst *side, first []string, progress Progress) ([]string, error) {
	own, err := schema.ListTables()
	if err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(slices.Clone(src.tables), func(name string) bool { return slices.Contains(own, name) })
	src.tables = slices.DeleteFunc(own, func(name string) bool { return !slices.Contains(src.tables, name) })
	c := copier{src: src, dst: dst, progress: progress}
	if err := c.prepare(ctx); err != nil {
		return nil, err
	}
	for _, text := range append([]string{"BEGIN"}, first...) {
		if _, err := dst.conn.ExecContext(ctx, text); err != nil {
			return nil, err
		}
	}
	if err := c.copy(ctx); err != nil {
		return nil, err
	}
	if _, err := dst.conn.ExecContext(ctx, "COMMIT"); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	return others, nil
}

// ErrUnknownOutcome is wrapped by an error of LoadSnapshot after which the database may have been filled.
var ErrUnknownOutcome = errors.New("the commit was not confirmed")

// Contents describes a snapshot.
type Contents struct {
	LogID       string
	Log         *audit.Report
	Checkpoint  []byte // the newest one, signed; nil: the log is empty
	Revocations []byte // the signed list; nil: there is none
	Restored    bool   // MetaRestored is set
	Machines    int64  // that have ever connected
	Jobs        int64
}

// InspectSnapshot checks the file of a snapshot, brings it to this program's schema, and verifies its audit log with
// the keys and the checkpoint of opt. A fault of the log is in the report, and is no error.
func InspectSnapshot(ctx context.Context, path string, opt store.Options, progress Progress) (c Contents, err error) {
	s, err := openSnapshot(ctx, path)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, s.release()) }()
	switch verdict, err := scan.One(ctx, s, scan.Text, "check", "PRAGMA quick_check(1)"); {
	case err != nil:
		return c, err
	case verdict != "ok":
		return c, fmt.Errorf("the database is damaged: %.200s", verdict)
	case len(s.tables) == 0:
		return c, errors.New("the database is empty")
	}
	if err := schema.Migrate(ctx, s.engine, s.conn); err != nil {
		return c, err
	}
	if c.Log, err = store.NewReader(s).VerifyLog(ctx, opt, progress); err != nil {
		return c, err
	}
	r := store.NewReader(s)
	list, err := r.Revocations(ctx)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return c, err
	}
	c.Revocations = list.Signed
	if c.Checkpoint, _, err = r.LogHead(ctx); err != nil {
		return c, err
	}
	if c.LogID, err = r.StoredLogID(ctx); err != nil {
		return c, err
	}
	if _, c.Restored, err = store.MetaRestored.Get(ctx, r); err != nil {
		return c, err
	}
	counts := s.conn.QueryRowContext(ctx, "SELECT (SELECT count(*) FROM minions), (SELECT count(*) FROM jobs)")
	err = counts.Scan(&c.Machines, &c.Jobs)
	return c, err
}

// LoadSnapshot fills a PostgreSQL database from a snapshot, in one transaction. It fails while an overlord uses the
// database. The tables of a store that is there move to a new schema named aside; with "" they are an error.
func LoadSnapshot(ctx context.Context, path, place, aside string, progress Progress) error {
	src, err := openSnapshot(ctx, path)
	if err != nil {
		return fmt.Errorf("open the copy of the store: %w", err)
	}
	defer src.close()
	dst, err := openSide(ctx, place, false)
	if err != nil {
		return fmt.Errorf("open store %s: %w", store.NameOf(place), err)
	}
	defer dst.close() // rolls back unless committed
	var moves []string
	if aside != "" && len(dst.tables) > 0 {
		own, err := schema.ListTables()
		if err != nil {
			return err
		}
		quoted := pgx.Identifier{aside}.Sanitize()
		moves = []string{"CREATE SCHEMA " + quoted}
		for _, name := range own {
			moves = append(moves, "ALTER TABLE IF EXISTS "+name+" SET SCHEMA "+quoted)
		}
		dst.tables = nil
	}
	if _, err := copyOwnTables(ctx, src, dst, moves, progress); err != nil {
		return fmt.Errorf("write store %s: %w", dst.engine, err)
	}
	return nil
}
