package subquery

import (
	"context"
	"errors"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

const (
	checksPerWait = 5 // checksPerWait is how often a watch looks for new bytes within its limit.

	// A peer that is sending gets three more waits, up to a time that the operator's 30 s have room for.
	extraWaits    = 3
	mostExtraTime = 10 * time.Second
)

// LimitSilence returns a context for the questions to one peer. It ends with the cause late once that peer has sent
// nothing for limit. The caller bounds the whole duration by ctx.
func LimitSilence(ctx context.Context, limit time.Duration, late error) (context.Context, context.CancelFunc) {
	return startWatch(ctx, time.Now().Add(limit), limit, late)
}

// Deadline returns the time at which ctx ends unless a peer is heard before.
func Deadline(ctx context.Context) (end time.Time, ok bool) {
	end, ok = ctx.Deadline()
	if w := watchOf(ctx); w != nil {
		if due := w.dueTime(); !ok || due.Before(end) {
			return due, true
		}
	}
	return end, ok
}

// ErrTooSlow returns the error for a peer that was still sending at the bound of the whole duration.
func ErrTooSlow(bound time.Duration) error {
	return call.Errorf(call.NoAnswer, "no complete answer within %s", bound.Round(time.Millisecond))
}

// limitDuration bounds questions whose silence is limited to wait. The deadline of a patient parent is only its limit
// on silence, so the result outlives that.
func limitDuration(asked context.Context, wait time.Duration, late error) (context.Context, context.CancelFunc) {
	bound := wait + min(extraWaits*wait, mostExtraTime)
	if core.ParentOf(asked) == nil {
		if bound = LimitWait(asked, bound); bound <= wait { // No time is left for more than the one wait.
			return context.WithTimeoutCause(asked, wait, late)
		}
		return context.WithTimeoutCause(asked, bound, ErrTooSlow(bound))
	}

	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(asked), bound, ErrTooSlow(bound))
	stop := context.AfterFunc(asked, func() {
		if errors.Is(asked.Err(), context.Canceled) {
			cancel()
		}
	})
	return ctx, func() {
		stop()
		cancel()
	}
}

// A watch ends a context when a peer has been silent for too long. Any byte counts, because on a thin link an answer
// waits behind other traffic.
type watch struct {
	limit  time.Duration
	parent *session.Session // parent hears of each progress, so that it waits too. It may be nil.

	mu       sync.Mutex
	due      time.Time
	peer     *session.Session // peer is nil before the first question.
	progress uint32
}

type watchKey struct{}

func watchOf(ctx context.Context) *watch {
	w, _ := ctx.Value(watchKey{}).(*watch)
	return w
}

func startWatch(
	ctx context.Context, due time.Time, limit time.Duration, late error,
) (context.Context, context.CancelFunc) {
	w := &watch{limit: limit, parent: core.ParentOf(ctx), due: due}
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, watchKey{}, w))
	var running sync.WaitGroup
	running.Go(func() {
		if w.awaitSilence(ctx) {
			cancel(late)
		}
	})
	return ctx, func() {
		cancel(nil)
		running.Wait()
	}
}

// awaitSilence returns true when the peer is overdue, and false when ctx ends.
func (w *watch) awaitSilence(ctx context.Context) bool {
	for {
		left := time.Until(w.dueTime())
		if left <= 0 {
			return true
		}
		select {
		case <-time.After(min(left, w.limit/checksPerWait)):
			w.checkProgress()
		case <-ctx.Done():
			return false
		}
	}
}

func (w *watch) dueTime() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.due
}

// checkProgress begins the wait again if bytes have arrived.
func (w *watch) checkProgress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.peer == nil || w.peer.Progress() == w.progress {
		return
	}

	w.progress, w.due = w.peer.Progress(), time.Now().Add(w.limit)
	if w.parent != nil {
		w.parent.SignalProgress()
	}
}

// ask is Session.Ask under the watch.
func (w *watch) ask(ctx context.Context, s *session.Session, method string, args, result any) error {
	w.mu.Lock()
	if w.peer != s {
		w.peer, w.progress = s, s.Progress()
	}
	w.mu.Unlock()

	err := s.Ask(announceDue(ctx), method, args, result)
	if err == nil {
		w.checkProgress() // The next page gets a whole wait.
	}
	return err
}

// announceDue makes a call carry the time within which its answer must begin. The result does not end at that time.
func announceDue(ctx context.Context) context.Context { return announcing{ctx} }

type announcing struct {
	context.Context //nolint:containedctx // It is a context itself.
}

// Deadline implements context.Context.
func (a announcing) Deadline() (time.Time, bool) { return Deadline(a.Context) }
