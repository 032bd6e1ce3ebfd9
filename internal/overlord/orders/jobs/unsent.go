package jobs

import (
	"context"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/target"
)

// unsentRetry is the pause before writeUnsent retries a failed write.
const unsentRetry = time.Second

// unsent lists the machines and sub-overlords that were disconnected when a waiting order was given and
// have not been sent it since. A name leaves the stored list before its order is sent. A resumed job can
// therefore tell "never sent" from "not known", even after a crash.
type unsent struct {
	mu      sync.Mutex
	names   map[string]bool // true: claimed, to be sent the order once the store is updated
	written chan struct{}   // closed when the claims are stored; nil: no write is in progress
}

// set initializes the list. Call it before anything is sent.
func (u *unsent) set(names []string) {
	if len(names) == 0 {
		return
	}
	u.names = make(map[string]bool, len(names))
	for _, n := range names {
		u.names[n] = false
	}
}

// has reports whether name is known not to have the order.
func (u *unsent) has(name string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	_, ok := u.names[name]
	return ok
}

// claim returns nil if name may be sent the order now. Otherwise it has the name removed from the stored
// list, and returns a channel that is closed when the caller should try again.
func (r *Running) claim(name string) <-chan struct{} {
	u := &r.unsent
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, ok := u.names[name]; !ok {
		return nil
	}
	u.names[name] = true
	if u.written == nil {
		u.written = make(chan struct{})
		r.jm.Background.Go(r.writeUnsent)
	}
	return u.written
}

// writeUnsent removes the claimed names from the stored list, and then notifies the run.
func (r *Running) writeUnsent() {
	u := &r.unsent
	for {
		u.mu.Lock()
		var due, left []string
		for n, claimed := range u.names {
			if claimed {
				due = append(due, n)
			} else {
				left = append(left, n)
			}
		}
		if r.jm.Life.Err() != nil { // the waiters also end with Life
			u.mu.Unlock()
			return
		}
		if len(due) == 0 {
			close(u.written)
			u.written = nil
			u.mu.Unlock()
			return
		}
		u.mu.Unlock()
		err := r.jm.Storage.DB.Update(r.jm.Life, func(tx *store.Tx) error {
			return tx.ChangeUnsent(r.jm.Life, r.Run.Plan.ID, target.Fold(left))
		})
		if err != nil {
			r.jm.Log.Debug("cannot store which machines the order is being sent to", "job",
				r.Run.Plan.ID.String(), "error", err)
			select {
			case <-r.jm.Life.Done():
			case <-r.Run.Closed():
				return
			case <-time.After(unsentRetry):
			}
			continue
		}
		u.mu.Lock()
		for _, n := range due {
			delete(u.names, n)
		}
		close(u.written)
		u.written = make(chan struct{})
		u.mu.Unlock()
		for _, n := range due {
			r.Run.Arrived(n)
		}
	}
}

// awaitClaim blocks until claim succeeds.
func (r *Running) awaitClaim(ctx context.Context, name string) error {
	for {
		written := r.claim(name)
		if written == nil {
			return nil
		}
		select {
		case <-written:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// errUnclaimed returns the error for a call whose claim is not stored yet.
func errUnclaimed() error {
	return call.Errorf(call.Unavailable, "the store has not yet recorded that the call is being sent to this machine")
}
