package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"dominion/internal/await"
)

// Several overlords may have the same store, and one of them writes: the one whose
// link holds the lock. The others stand by, and look whether it does still. A link
// that is idle says a word to the server every leaseEvery; when the server has heard
// nothing for leaseTime, by its own clock, a standby has it end that link, and the lock
// with it. Should the other overlord be alive after all, its next group does not find
// its stamp.
const (
	leaseEvery = 3 * time.Second
	leaseTime  = 9 * time.Second
	lookEvery  = time.Second // of a standby

	leaving = 3 * time.Second // the server may take so long to notice that a connection is gone
)

// errLeaving says that the lock ends in a moment.
var errLeaving = errors.New("somebody who used the store is just leaving")

// heldError says that another overlord has the lock.
type heldError struct {
	pid    uint32
	where  string
	since  time.Time
	silent time.Duration // how long the server has heard nothing from it
}

func (e *heldError) Error() string {
	return fmt.Sprintf("another overlord uses the store, connected from %s since %s", e.where, e.since.Format(time.DateTime))
}

// lock keeps other overlords from writing, as the lock of the state directory does for
// a file. It ends with the connection. The error is a *heldError when another has it.
func (l *postgresLink) lock(ctx context.Context) error {
	var (
		got    bool
		since  time.Time
		h      heldError
		pid    int64
		silent float64
	)
	err := l.conn.QueryRowContext(ctx, "SELECT pg_try_advisory_lock($1, hashtext(current_schema())), pid, backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid()",
		lockClass).Scan(&got, &pid, &since)
	if err != nil {
		return err
	}
	if got {
		l.place.pid, l.place.since = uint32(pid), since
		return nil
	}
	err = l.conn.QueryRowContext(ctx, `SELECT a.pid, coalesce(host(a.client_addr), 'the server itself'), a.backend_start,
			CASE WHEN a.state LIKE 'idle%' THEN extract(epoch FROM clock_timestamp() - a.state_change) ELSE 0 END
		FROM pg_locks k JOIN pg_stat_activity a ON a.pid = k.pid
		WHERE k.locktype = 'advisory' AND k.granted AND k.classid = $1 AND k.objid::bigint = hashtext(current_schema())::bigint & 4294967295
			AND k.database = (SELECT oid FROM pg_database WHERE datname = current_database())`, // the server shows the locks of all
		lockClass).Scan(&pid, &h.where, &h.since, &silent)
	if errors.Is(err, sql.ErrNoRows) {
		return errLeaving
	}
	if err != nil {
		return err
	}
	h.pid, h.silent = uint32(pid), time.Duration(silent*float64(time.Second))
	if h.pid == l.place.pid && h.since.Equal(l.place.since) { // the server has not noticed that our last connection is gone
		return errors.Join(errLeaving, l.endOther(ctx, h.pid))
	}
	return &h
}

// endOther has the server end the link of a process of its own, and so of an overlord.
func (l *postgresLink) endOther(ctx context.Context, pid uint32) error {
	_, err := l.conn.ExecContext(ctx, "SELECT pg_terminate_backend($1)", int64(pid))
	return err
}

// take is dial, but waits for those who are leaving. Without standby another overlord
// may be one, who was killed a moment ago.
func (p *postgres) take(ctx context.Context) (*postgresLink, error) {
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

// link implements engine. With standby it waits until no other overlord has the store.
func (p *postgres) link(ctx context.Context) (link, error) {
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
			if known, err = p.ours(ctx, held, time.Since(began) > leaving); err != nil {
				return nil, err
			}
		}
		if waited = true; isHeld {
			p.standby(held.Error())
		} else { // the server went away, or the other overlord did just now
			p.standby(err.Error())
		}
		if await.Sleep(ctx, lookEvery) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// ours makes sure that the other overlord is another host of this one: nobody else can
// take its place. It is not known while nothing can be read, nor at first when nothing was
// written: then it may be this host, which was killed in its first moment.
func (p *postgres) ours(ctx context.Context, held *heldError, late bool) (known bool, err error) {
	r, err := p.readers(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = r.close() }() // only read from
	note, err := one(ctx, r, scanBytes, "checkpoint", "SELECT note FROM checkpoints ORDER BY size DESC LIMIT 1")
	switch {
	case errors.Is(err, ErrNotFound) && late:
	case err != nil:
		return false, nil //nolint:nilerr // see above
	default:
		if err = p.opens(note); err == nil {
			return true, nil
		}
	}
	return false, fmt.Errorf("%w, and is no host of this one (%v); give this one a database of its own, or make it another host of that one with --join", held, err)
}

// overdue ends the link of an overlord that has been silent for too long. What is left is
// a *heldError all the same: its lock ends in a moment.
func (l *postgresLink) overdue(ctx context.Context, err error) error {
	if held, ok := errors.AsType[*heldError](err); ok && l.place.standby != nil && held.silent > leaseTime {
		return errors.Join(err, l.endOther(ctx, held.pid))
	}
	return err
}

// word implements talker.
func (l *postgresLink) word(ctx context.Context) error {
	return l.direct(func(c *pgx.Conn) error {
		if err := c.Ping(ctx); err != nil {
			return &engineError{faultAway, plain(err)}
		}
		return nil
	})
}

// A talker is a link that has to say a word now and then.
type talker interface {
	word(ctx context.Context) error
}

// talk says a word for a link that nobody else uses, until stop is called.
func talk(ctx context.Context, l link) (stop func()) {
	t, ok := l.(talker)
	if !ok {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(leaseEvery):
				_ = t.word(context.WithoutCancel(ctx)) // the next group finds out
			}
		}
	}()
	return func() { cancel(); <-done }
}

// word has the idle link say a word, and finds out when it is lost.
func (w *writer) word(ctx context.Context) {
	t, ok := w.link.(talker)
	if !ok {
		return
	}
	limited, stop := context.WithTimeoutCause(ctx, patience, fmt.Errorf("it has not answered for %s", patience))
	defer stop()
	if err := t.word(limited); err != nil {
		if limited.Err() != nil {
			err = context.Cause(limited)
		}
		w.lost(ctx, err, nil, nil, nil)
	}
}
