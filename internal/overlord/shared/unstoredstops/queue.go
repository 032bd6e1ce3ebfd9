// Package unstoredstops keeps the cancellations, pauses, maintenances and revocations that the store lacks yet.
//
// A stop takes effect in memory, and is stored afterwards. Whatever grants something is stored first. While the
// store lacks a stop, a file has its note.
package unstoredstops

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
	"dominion/internal/trust/pki"
)

// stopPatience is how long after a stop anybody waits for its write. So several waits of one command do not add up.
const stopPatience = 5 * time.Second

// noteDelay is how long a stop may wait for the store before its note goes into the file.
const noteDelay = 300 * time.Millisecond

// Queue keeps the writes of stops in order. The zero value is empty.
type Queue struct {
	last    atomic.Pointer[queuedStop]
	problem atomic.Pointer[error] // problem is the result of the latest attempt.
}

type queuedStop struct {
	due  time.Time
	done chan struct{}
	err  error // err is valid once done is closed.

	note     *Note // note may be nil.
	isInFile atomic.Bool
	isShared bool // isShared is that of the Writer.
}

// Writer repeats the writes of all queues, and keeps the file of their notes.
type Writer struct {
	dir      *pki.Dir
	log      *slog.Logger
	isShared bool // isShared reports whether standby hosts can use the store.
	file     stopFile

	running sync.WaitGroup
	life    context.Context //nolint:containedctx // A write outlives its request, until the store closes.
	cancel  func()
}

// NewWriter returns a Writer that works until Close.
func NewWriter(ctx context.Context, dir *pki.Dir, log *slog.Logger, isShared bool) *Writer {
	life, cancel := context.WithCancel(store.Urgent(context.WithoutCancel(ctx)))
	return &Writer{dir: dir, log: log, isShared: isShared, life: life, cancel: cancel}
}

// Close gives the writes of q a few seconds, and then stops all writes and the store. The stops that are left stay
// in their file.
func (w *Writer) Close(q *Queue, closeStore func() error) error {
	defer w.running.Wait()

	_ = q.Await(w.life)
	w.cancel()
	return closeStore()
}

// QueueStop has a stop stored that is already in force. It returns at once, so the caller may hold a mutex. write gets
// an urgent context, and is repeated while it fails with IsFault, until the store closes. note lets the stop survive
// a restart, and must not change afterwards. It is nil if another note or the parent brings the stop back.
//
// await waits a few seconds. It returns nil once the stop is stored, and otherwise an error for the user. Calling it
// is optional.
func (w *Writer) QueueStop(
	q *Queue, note *Note, write func(context.Context) error,
) (await func(context.Context) error) {
	stop := &queuedStop{due: time.Now().Add(stopPatience), done: make(chan struct{}), note: note, isShared: w.isShared}
	previous := q.last.Swap(stop)
	if note != nil {
		w.file.addStop(stop)
		w.running.Go(func() { w.keepNote(stop) })
	}

	w.running.Go(func() {
		defer close(stop.done)
		if previous != nil {
			<-previous.done
		}

		pace := retry.Policy{First: 100 * time.Millisecond, Most: time.Second}
		stop.err = pace.Do(w.life, IsFault, func() error {
			err := write(w.life)
			q.problem.Store(&err)
			return err
		})
		if stop.err != nil {
			w.log.Warn("cannot save a stop request in the store", "error", stop.err)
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

// IsPending reports whether a stop stays in force, unstored, after its write has returned err. Busy stands for a
// full revocation list, which must let nobody back in.
func IsPending(err error) bool { return IsFault(err) || call.CodeOf(err) == call.Busy }

// Await waits a few seconds for the writes that are queued now. It returns an error if any is left.
func (q *Queue) Await(ctx context.Context) error { return q.awaitDone(ctx, q.last.Load()) }

func (q *Queue) awaitDone(ctx context.Context, stop *queuedStop) error {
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
	return call.Errorf(call.Unavailable, "the change is in force, but not stored yet: %s; the overlord keeps "+
		"trying, %s; offline machines have not been notified", why, stop.describeRestart())
}

func (stop *queuedStop) describeRestart() string {
	switch {
	case !stop.isInFile.Load():
		return "but a restart before it succeeds would undo the change"
	case stop.isShared:
		return "even after a restart; a standby host that takes over will not know about the change, so repeat the " +
			"command there"
	}
	return "even after a restart"
}
