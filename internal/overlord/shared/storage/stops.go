package storage

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
)

// A stop takes effect in memory, and is stored afterwards. Whatever grants something is stored first. While the
// store lacks a stop, a file has its note: see stopnotes.go.

// stopPatience is how long after a stop anybody waits for its write. So several waits of one command do not add up.
const stopPatience = 5 * time.Second

// noteDelay is how long a stop may wait for the store before its note goes into the file.
const noteDelay = 300 * time.Millisecond

// StopQueue keeps the writes of stops in order. The zero value is empty.
type StopQueue struct {
	last    atomic.Pointer[queuedStop]
	problem atomic.Pointer[error] // problem is the result of the latest attempt.
}

type queuedStop struct {
	due  time.Time
	done chan struct{}
	err  error // err is valid once done is closed.

	note     *StopNote // note may be nil.
	isInFile atomic.Bool
	isShared bool // isShared is that of the Storage.
}

// stopWriters are the goroutines of all queues.
type stopWriters struct {
	sync.WaitGroup
	life   context.Context //nolint:containedctx // A write outlives its request, until the store closes.
	cancel func()
}

// StoreStop is RetryStop for one transaction. The rules of store.DB.Update apply to write.
func (k *Storage) StoreStop(
	note *StopNote, write func(context.Context, *store.Tx) error,
) (await func(context.Context) error) {
	return k.RetryStop(note, func(ctx context.Context) error {
		return k.DB.Update(ctx, func(tx *store.Tx) error { return write(ctx, tx) })
	})
}

// RetryStop is QueueStop for k.Stops.
func (k *Storage) RetryStop(note *StopNote, save func(context.Context) error) (await func(context.Context) error) {
	return k.QueueStop(&k.Stops, note, save)
}

// QueueStop has a stop stored that is already in force. It returns at once, so the caller may hold a mutex. write gets
// an urgent context, and is repeated while it fails with IsFault, until the store closes. note lets the stop survive
// a restart, and must not change afterwards. It is nil if another note or the parent brings the stop back.
//
// await waits a few seconds. It returns nil once the stop is stored, and otherwise an error for the user. Calling it
// is optional.
func (k *Storage) QueueStop(
	q *StopQueue, note *StopNote, write func(context.Context) error,
) (await func(context.Context) error) {
	stop := &queuedStop{due: time.Now().Add(stopPatience), done: make(chan struct{}), note: note, isShared: k.isShared}
	previous := q.last.Swap(stop)
	if note != nil {
		k.stopFile.addStop(stop)
		k.writers.Go(func() { k.keepNote(stop) })
	}

	k.writers.Go(func() {
		defer close(stop.done)
		if previous != nil {
			<-previous.done
		}

		pace := retry.Policy{First: 100 * time.Millisecond, Most: time.Second}
		stop.err = pace.Do(k.writers.life, IsFault, func() error {
			err := write(k.writers.life)
			q.problem.Store(&err)
			return err
		})
		if stop.err != nil {
			k.log.Warn("a stop was not stored", "error", stop.err)
		}
	})

	return func(ctx context.Context) error {
		if err := q.awaitDone(ctx, stop); err != nil {
			return err
		}
		return stop.err
	}
}

// IsFault reports whether the store has failed, and not refused the write for what it says.
func IsFault(err error) bool {
	code := call.CodeOf(err)
	return code == call.Unavailable || code == call.Internal && !errors.Is(err, store.ErrNotFound)
}

// IsStopPending reports whether a stop stays in force, unstored, after its write has returned err. Busy stands for a
// full revocation list, which must let nobody back in.
func IsStopPending(err error) bool { return IsFault(err) || call.CodeOf(err) == call.Busy }

// Await waits a few seconds for the writes that are queued now. It returns an error if any is left.
func (q *StopQueue) Await(ctx context.Context) error { return q.awaitDone(ctx, q.last.Load()) }

func (q *StopQueue) awaitDone(ctx context.Context, stop *queuedStop) error {
	if stop == nil || await.Closed(stop.done) {
		return nil
	}
	select {
	case <-stop.done:
		return nil
	case <-ctx.Done():
	case <-time.After(time.Until(stop.due)):
	}

	why := "the store does not answer"
	if err := q.problem.Load(); err != nil && IsFault(*err) {
		why = call.DetailOf(*err)
	}
	return call.Errorf(call.Unavailable, "this is in force, but not stored yet: %s; "+
		"the overlord keeps trying, %s; offline machines have not heard of it", why, stop.describeRestart())
}

func (stop *queuedStop) describeRestart() string {
	switch {
	case !stop.isInFile.Load():
		return "and a restart before that would undo it"
	case stop.isShared:
		return "also after a restart; a standby host that takes over does not know of it, so repeat the command there"
	}
	return "also after a restart"
}

// TryBriefly waits a second for a use of the store that a stop must not wait for. use goes on after that.
func TryBriefly(ctx context.Context, use func(context.Context) error) error {
	done := make(chan error, 1)
	go func() { done <- use(ctx) }()
	select {
	case err := <-done:
		return err
	case <-time.After(time.Second):
		return call.Errorf(call.Unavailable, "the store does not answer")
	}
}
