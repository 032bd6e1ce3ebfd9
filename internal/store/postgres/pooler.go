package postgres

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"dominion/internal/store/engine"
)

// The lock that keeps a second overlord out belongs to a session on the server. A pooler in transaction or
// statement mode passes sessions from client to client, so two overlords could both hold it. A pooler does
// not tell its clients the mode, so checkPooler finds it out.

// poolerProbes is how many other connections the first check opens, one after the other. Several pooler
// processes may share an address, and only a connection to the link's own process can get its session.
const poolerProbes = 16

func errPoolMode(mode string) error {
	return fmt.Errorf("a connection pooler such as PgBouncer is in %s mode, which would let two overlords write; "+
		"set pool_mode = session for this database, or connect to PostgreSQL directly", mode)
}

// checkPooler fails unless the link has a session of its own. It prepares no statement and takes no lock,
// because both would stay behind in a shared session.
func (l *postgresLink) checkPooler(ctx context.Context) (err error) {
	if l.backend, err = backendOf(ctx, l.pg); err != nil {
		return err
	}
	// A pooler invents the pid that it announces to a new client.
	if l.pooled = l.backend != strconv.FormatUint(uint64(l.pg.PID()), 10); !l.pooled {
		return nil
	}
	probes := poolerProbes
	if l.place.poolerChecked { // a host that stands by connects every second
		probes = 1
	}
	for range probes {
		shared, err := l.sharesSession(ctx)
		if err != nil {
			return err
		}
		if shared {
			return errPoolMode(l.poolMode(ctx))
		}
	}
	l.place.poolerChecked = true
	return dropOldLocks(ctx, l.pg)
}

// sharesSession opens another connection, and reports whether the two ever get the same session or change
// theirs. A pool that reuses its newest session gives both the same one. A pool that takes turns gives two
// queries in a row different ones.
func (l *postgresLink) sharesSession(ctx context.Context) (bool, error) {
	config := l.place.credentials.accepted.Load() // The link has just logged in with it.
	other, err := pgconn.ConnectConfig(ctx, &config.Config)
	if err != nil {
		return false, engine.WithFault(engine.FaultAway, fmt.Errorf("the connection pooler did not allow a second "+
			"connection, but the overlord needs %d (see pool_size): %w", 1+engine.ReaderConns, ShortenError(err)))
	}
	defer func() { _ = other.Close(ctx) }() // it wrote nothing
	backends := map[*pgconn.PgConn]string{l.pg: l.backend}
	for _, c := range []*pgconn.PgConn{other, l.pg, l.pg, other} {
		backend, err := backendOf(ctx, c)
		if err != nil {
			return false, err
		}
		if before, known := backends[c]; known && backend != before || c == other && backend == l.backend {
			return true, nil
		}
		backends[c] = backend
	}
	return false, dropOldLocks(ctx, other)
}

// poolMode names the mode of a pooler that shares sessions. In statement mode it refuses transactions.
func (l *postgresLink) poolMode(ctx context.Context) string {
	if _, refused := errors.AsType[*pgconn.PgError](l.pg.Exec(ctx, "BEGIN").Close()); refused {
		return "statement"
	}
	_ = l.pg.Exec(ctx, "ROLLBACK").Close() // the link is closed next
	return "transaction"
}

// dropOldLocks releases the locks that a session's last client left, if the pooler has no reset query.
func dropOldLocks(ctx context.Context, c *pgconn.PgConn) error {
	if err := c.Exec(ctx, "SELECT pg_advisory_unlock_all()").Close(); err != nil {
		return engine.WithFault(engine.FaultAway, err)
	}
	return nil
}

// backendOf returns the pid of the server process that serves a connection now.
func backendOf(ctx context.Context, c *pgconn.PgConn) (string, error) {
	results, err := c.Exec(ctx, "SELECT pg_backend_pid()").ReadAll()
	if err != nil {
		return "", engine.WithFault(engine.FaultAway, err)
	}
	if len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) != 1 {
		return "", engine.WithFault(engine.FaultAway, errors.New("the database server did not report its process ID"))
	}
	return string(results[0].Rows[0][0]), nil
}
