package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"dominion/internal/store/engine"
	"dominion/internal/store/scan"
	"dominion/internal/sys/await"
)

// Several overlords may share a store. Only the one whose link holds the lock writes; the others stand by
// and poll the lock. An idle link sends a heartbeat every LeaseEvery. When the server has heard nothing
// for leaseTime, by its own clock, a standby has it terminate that link, which frees the lock. If the old
// holder is still alive, its next group fails to find its stamp.
const (
	LeaseEvery = 3 * time.Second
	leaseTime  = 9 * time.Second
	lookEvery  = time.Second // how often a standby polls

	leaving = 3 * time.Second // how long the server may take to notice that a connection is gone
)

// errLeaving means that the lock is about to be released.
var errLeaving = errors.New("the previous connection to the store is still closing")

// heldError means that another overlord holds the lock.
type heldError struct {
	pid    uint32
	where  string
	since  time.Time
	silent time.Duration // how long the server has heard nothing from it
}

func (e *heldError) Error() string {
	if e.since.IsZero() { // the server hides the sessions of other roles
		return "another overlord uses the store, connected as another role"
	}
	return fmt.Sprintf("another overlord uses the store, connected from %s since %s", e.where, e.since.Format(time.DateTime))
}

// lock keeps other overlords from writing, as the state directory's lock does for a SQLite file. The lock
// ends with the connection. The error is a *heldError if another overlord holds it.
func (l *postgresLink) lock(ctx context.Context) error {
	var (
		got   bool
		since time.Time
		pid   int64
	)
	err := l.conn.QueryRowContext(ctx, "SELECT pg_try_advisory_lock($1, hashtext(current_schema())), pid, backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid()",
		lockClass).Scan(&got, &pid, &since)
	if err != nil {
		return err
	}
	if !got {
		return l.lockHolder(ctx)
	}
	l.place.pid, l.place.since = uint32(pid), since
	if l.pooled {
		_, err = l.conn.ExecContext(ctx, "SELECT pg_advisory_lock_shared($1, $2)", idClass, l.place.id)
	}
	return err
}

// lockHolder returns a *heldError that describes the holder of the lock, or errLeaving.
func (l *postgresLink) lockHolder(ctx context.Context) error {
	var (
		h       heldError
		pid     int64
		since   sql.NullTime
		silent  float64
		showsID bool
	)
	err := l.conn.QueryRowContext(ctx, `SELECT a.pid, coalesce(host(a.client_addr), 'the server itself'), a.backend_start,
			CASE WHEN a.state LIKE 'idle%' THEN extract(epoch FROM clock_timestamp() - a.state_change) ELSE 0 END,
			EXISTS (SELECT FROM pg_locks i WHERE i.locktype = 'advisory' AND i.pid = a.pid AND i.classid = $2 AND i.objid::bigint = $3)
		FROM pg_locks k JOIN pg_stat_activity a ON a.pid = k.pid
		WHERE k.locktype = 'advisory' AND k.granted AND k.classid = $1 AND k.objid::bigint = hashtext(current_schema())::bigint & 4294967295
			AND k.database = (SELECT oid FROM pg_database WHERE datname = current_database())`, // pg_locks covers all databases
		lockClass, idClass, l.place.id).Scan(&pid, &h.where, &since, &silent, &showsID)
	if errors.Is(err, sql.ErrNoRows) {
		return errLeaving
	}
	if err != nil {
		return err
	}
	h.pid, h.since, h.silent = uint32(pid), since.Time, time.Duration(silent*float64(time.Second))
	// A pooler may have given our last process to another overlord, so there the process proves nothing.
	if h.pid == l.place.pid && h.since.Equal(l.place.since) && (showsID || !l.pooled) {
		return errors.Join(errLeaving, l.endOther(ctx, h.pid)) // the server has not noticed that our last connection is gone
	}
	return &h
}

// endOther terminates a server process, and with it an overlord's link.
func (l *postgresLink) endOther(ctx context.Context, pid uint32) error {
	_, err := l.conn.ExecContext(ctx, "SELECT pg_terminate_backend($1)", int64(pid))
	return err
}

// take is dial, but waits briefly for a departing lock holder. Without standby it waits for any holder,
// which may have been killed a moment ago.
func (p *Database) take(ctx context.Context) (*postgresLink, error) {
	for late := time.Now().Add(leaving); ; {
		l, err := p.dial(ctx)
		_, held := errors.AsType[*heldError](err)
		if !errors.Is(err, errLeaving) && (!held || p.standby != nil) || time.Now().After(late) {
			return l, err
		}
		if await.Sleep(ctx, leaving/30) != nil {
			return nil, err
		}
	}
}

// Connect implements engine.Engine. With standby it waits until no other overlord has the store.
func (p *Database) Connect(ctx context.Context) (engine.Link, error) {
	waited, known := false, false
	for began := time.Now(); ; {
		l, err := p.take(ctx)
		if err == nil {
			return l, nil
		}
		held, isHeld := errors.AsType[*heldError](err)
		if p.standby == nil || ctx.Err() != nil || !isHeld && !waited {
			return nil, err
		}
		if isHeld && !known {
			if known, err = p.checkLockHolder(ctx, held, time.Since(began) > leaving); err != nil {
				return nil, err
			}
		}
		waited = true
		if isHeld { // Otherwise the server went away, or the other overlord did just now.
			err = held
		}
		if err := p.standby(ctx, err.Error()); err != nil {
			return nil, err
		}
		if await.Sleep(ctx, lookEvery) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// checkLockHolder checks that the lock holder is another host of this overlord, since only such a host can be taken
// over from. known is false while the store cannot be read. It is also false for an empty store until late
// is set: the holder may be this host, killed just after its start.
func (p *Database) checkLockHolder(ctx context.Context, held *heldError, late bool) (known bool, err error) {
	r, err := p.OpenReaders(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = r.Close() }() // only read from
	note, err := scan.One(ctx, r, scan.Bytes, "checkpoint", "SELECT note FROM checkpoints ORDER BY size DESC LIMIT 1")
	switch {
	case errors.Is(err, scan.ErrNotFound) && late:
	case err != nil:
		return false, nil //nolint:nilerr // see above
	default:
		if err = p.opens(note); err == nil {
			return true, nil
		}
	}
	return false, fmt.Errorf("%w, and it is not one of this overlord's hosts (%v); use a separate database for this "+
		"overlord, or use --join to add this host to the other overlord", held, err)
}

// evictSilentHolder terminates the link of a lock holder that has been silent for too long. It still returns the
// *heldError, because the lock is released a moment later.
func (l *postgresLink) evictSilentHolder(ctx context.Context, err error) error {
	if held, ok := errors.AsType[*heldError](err); ok && l.place.standby != nil && held.silent > leaseTime {
		return errors.Join(err, l.endOther(ctx, held.pid))
	}
	return err
}

// SendHeartbeat renews the lease on an idle link. The writer calls it every LeaseEvery.
func (l *postgresLink) SendHeartbeat(ctx context.Context) error {
	return l.direct(func(c *pgx.Conn) error {
		backend, err := backendOf(ctx, c.PgConn())
		if err == nil && backend != l.backend { // the pooler's mode has changed; the lock is in the old session
			err = engine.WithFault(engine.FaultAway, errPoolMode("transaction"))
		}
		return err
	})
}
