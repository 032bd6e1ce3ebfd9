package core

import (
	"context"
	"sync"
	"time"

	"dominion/internal/sys/await"
)

const (
	// IdlePause is the time between two rounds of all tasks on an idle overlord. A round finds what wakes nobody: an
	// edited file, a jump of the clock, or an expired certificate.
	IdlePause = 20 * time.Second
	// awakeTime is how long the tasks keep their own pauses after the last activity.
	awakeTime = 3 * time.Second
	// tick is the grid on which short pauses end. Waking the process costs more than most tasks do.
	tick = time.Second / 2
)

// Activity lets the tasks of an idle overlord sleep, and tells clients when there is something new to read. The zero
// value never sleeps.
type Activity struct {
	mu        sync.Mutex
	wokenAt   time.Time
	changedAt time.Time
	round     chan time.Time // round is closed when the sleeping tasks are to run. It is nil while they are awake.
	woken     signal
	changed   signal
}

// A signal reaches those who have asked for it since it was last sent.
type signal struct{ c chan struct{} }

func (s *signal) await() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) send() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// Wake makes the tasks run at their own pauses for a while.
func (a *Activity) Wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wokenAt = time.Now()
	a.woken.send()
}

// NoteChange is Wake after something that may change an answer of the API.
func (a *Activity) NoteChange() {
	a.Wake()

	a.mu.Lock()
	defer a.mu.Unlock()
	a.changedAt = time.Now()
	a.changed.send()
}

// Version returns a number that stays the same until the next change, and a channel that is closed then. The number
// is 0 shortly after a change, while caches and tasks follow it.
func (a *Activity) Version() (uint64, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changedAt.IsZero() || time.Since(a.changedAt) < awakeTime {
		return 0, nil
	}
	return uint64(a.changedAt.UnixNano()), a.changed.await()
}

// After is time.After for the pause of a task. On an idle overlord, a short pause lasts until the next round.
func (a *Activity) After(pause time.Duration) <-chan time.Time {
	over, _ := a.Pace(pause)
	return over
}

// Pace is After, and also returns the longest time that the pause can take.
func (a *Activity) Pace(pause time.Duration) (over <-chan time.Time, longest time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.round != nil && pause < IdlePause {
		return a.round, IdlePause + 2*tick
	}
	pause = alignPause(pause)
	return time.After(pause), pause
}

// Sleep waits for After. It reports whether ctx is still live.
func (a *Activity) Sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-a.After(pause):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Watch lets the tasks sleep whenever nothing has happened for a while and isBusy reports false, until ctx ends.
func (a *Activity) Watch(ctx context.Context, isBusy func() bool) {
	defer a.beginRound(true) // Some tasks go on during the shutdown.
	for ctx.Err() == nil {
		woken := a.beginRound(isBusy())
		pause := awakeTime
		if woken != nil {
			pause = IdlePause
		}

		select {
		case <-time.After(alignPause(pause)):
		case <-woken: // The request that has woken the tasks gets the processor first.
			_ = await.Sleep(ctx, alignPause(tick))
		case <-ctx.Done():
		}
	}
}

// beginRound lets the sleeping tasks run. If they are to sleep afterwards, it returns the signal of Wake.
func (a *Activity) beginRound(isBusy bool) (woken <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.round != nil {
		close(a.round)
		a.round = nil
	}
	if isBusy || time.Since(a.wokenAt) < awakeTime {
		return nil
	}

	a.round = make(chan time.Time)
	return a.woken.await()
}

// alignPause rounds a pause so that it ends together with those of other tasks. A long pause wakes the process too
// rarely to matter.
func alignPause(pause time.Duration) time.Duration {
	if pause < tick || pause >= time.Minute {
		return pause
	}
	sinceTick := time.Duration(time.Now().UnixNano()) % tick
	return (sinceTick + pause).Round(tick) - sinceTick
}
