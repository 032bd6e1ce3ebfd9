package jobs

import (
	"context"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/target"
)

// unsentRetry is between two attempts at a store that takes no word of who is sent an
// order.
const unsentRetry = time.Second

// unsent knows who was never sent the order of a job that waits for machines: machines, and
// sub-overlords, that were away when it was given. The store knows it before one of them is
// sent the order, so an overlord that goes on with the job, even after this one was killed,
// can tell "never sent" from "not known".
type unsent struct {
	mu      sync.Mutex
	names   map[string]bool // true: it is to be sent the order as soon as the store knows
	written chan struct{}   // closed when the store has heard of those; nil: nothing is being written
}

// set says who was not sent the order, before anything is sent.
func (u *unsent) set(names []string) {
	if len(names) == 0 {
		return
	}
	u.names = make(map[string]bool, len(names))
	for _, n := range names {
		u.names[n] = false
	}
}

// claim asks to send somebody the order. It gives nil when that may be done now, and
// otherwise what is closed when it is worth asking again.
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

// writeUnsent tells the store who is about to be sent the order, and then the run.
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
		if r.jm.Life.Err() != nil { // whoever waits ends with it, too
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
			r.jm.Log.Debug("the store does not know yet who is sent an order", "job", r.Run.Plan.ID.String(), "error", err)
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

// awaitClaim is claim for who can wait.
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

// errUnclaimed is why a call is not sent yet.
func errUnclaimed() error {
	return call.Errorf(call.Unavailable, "the store has to know first that it is sent the call")
}
