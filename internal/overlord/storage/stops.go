package storage

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/sys/retry"
)

// stopPatience is how long a command waits for its stop to be stored.
const stopPatience = 5 * time.Second

// stopQueue has the writes of stops that are already in force.
type stopQueue struct {
	mu   sync.Mutex
	last *queuedStop // last is nil before the first stop.

	isClosed atomic.Bool
	problem  atomic.Pointer[error] // problem is the result of the latest attempt.
}

type queuedStop struct {
	done chan struct{}
	err  error // err is valid once done is closed.
}

// StoreStop queues the urgent write of a stop that is already in force. It returns at once, so the caller may hold a
// mutex. Queued writes run in order. Each is repeated until it is stored or the store closes, unless it refuses with a
// code of its own, such as NotFound. The rules of store.DB.Update apply to write.
//
// await waits a few seconds. It returns nil once the write is stored, and otherwise an error for the user. Calling it
// is optional.
func (k *Storage) StoreStop(write func(context.Context, *store.Tx) error) (await func(context.Context) error) {
	return k.RetryStop(func(ctx context.Context) error {
		return k.DB.Update(ctx, func(tx *store.Tx) error { return write(ctx, tx) })
	})
}

// RetryStop is StoreStop for a part that opens the transaction itself.
//
//nolint:contextcheck,nolintlint // A stop must be stored even if the request that caused it ends.
func (k *Storage) RetryStop(save func(context.Context) error) (await func(context.Context) error) {
	q, stop := &k.stops, &queuedStop{done: make(chan struct{})}
	q.mu.Lock()
	defer q.mu.Unlock()
	previous := q.last
	q.last = stop

	go func() {
		defer close(stop.done)
		if previous != nil {
			<-previous.done
		}

		ctx := store.Urgent(context.Background())
		stop.err = retry.Policy{First: 100 * time.Millisecond, Most: time.Second}.Do(ctx, q.mayRetry, func() error {
			err := save(ctx)
			q.problem.Store(&err)
			return err
		})
	}()
	return func(ctx context.Context) error { return q.awaitStored(ctx, stop) }
}

func (q *stopQueue) mayRetry(err error) bool {
	code := call.CodeOf(err)
	return !q.isClosed.Load() && (code == call.Unavailable || code == call.Internal)
}

func (q *stopQueue) awaitStored(ctx context.Context, stop *queuedStop) error {
	select {
	case <-stop.done:
		return stop.err
	case <-ctx.Done():
	case <-time.After(stopPatience):
	}

	why := "the store does not answer"
	if err := q.problem.Load(); err != nil && *err != nil {
		why = call.DetailOf(*err)
	}
	return call.Errorf(call.Unavailable, "this is in force, but not stored yet: %s; "+
		"the overlord keeps trying, and a restart before that would undo it", why)
}
