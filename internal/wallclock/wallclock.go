// Package wallclock tells whether the date that a host's clock shows may decide what is
// removed for good.
//
// A clock that is years ahead for seconds, as after a dead battery or by a bad time server,
// makes everything look too old. So a [Watch] compares the wall clock with the monotonic one,
// which nobody sets. When they are more than an hour apart, nothing is to be removed for a
// day: by then somebody may have seen that a clock is wrong. What can be made again, such as
// a certificate, does not ask here.
package wallclock

import (
	"sync"
	"time"
)

const (
	// Jump is how far the two clocks may go apart between two looks. An hour of daylight
	// saving, in a clock that was set to local time, and leap seconds are less.
	Jump = time.Hour + time.Minute
	// Rest is how long a program may have been down without a doubt about the clock: what is
	// removed by date has to stay for so much longer than it is needed.
	Rest = 24 * time.Hour
	// Doubt is how long nothing is removed after a jump.
	Doubt = 24 * time.Hour
)

// Mark is what the next process has to know of a watch. It is kept where all hosts find it
// that may go on with the work.
type Mark struct {
	Seen time.Time     `json:"seen"` // what the wall clock showed; zero: not known
	Left time.Duration `json:"left"` // for which nothing is removed from then on; 0: there is no doubt
}

// Clocks gives what both clocks show at one moment: the date, and how much time has passed
// since any fixed moment, whatever was done to the date.
type Clocks func() (wall time.Time, passed time.Duration)

// Of returns the clocks of this host, as time.Now has both. Those of another now, which gives
// a date alone, never go apart.
func Of(now func() time.Time) Clocks {
	start := now()
	return func() (time.Time, time.Duration) {
		t := now()
		return t, t.Sub(start) + suspended() // Go's monotonic clock stands still meanwhile
	}
}

// Watch watches one host's clock. Its methods are safe for concurrent use.
type Watch struct {
	clocks Clocks

	mu     sync.Mutex
	wall   time.Time     // at the last look
	passed time.Duration // then
	until  time.Duration // nothing is removed before
	jumped time.Duration // since Jumped was asked
	seen   time.Time     // by the process before; zero: the clock has gone on from there
}

// New begins with what an earlier process left; the zero Mark: nothing.
func New(clocks Clocks, last Mark) *Watch {
	w := &Watch{clocks: clocks}
	w.wall, w.passed = clocks()
	w.until = w.passed + min(max(last.Left, 0), Doubt)
	if gap := w.wall.Round(0).Sub(last.Seen.Round(0)); !last.Seen.IsZero() && (gap > Rest || gap < -Jump) {
		w.until, w.jumped, w.seen = w.passed+Doubt, gap, last.Seen
	}
	return w
}

// Began returns what the process before saw last, if this one began with a clock in doubt.
func (w *Watch) Began() (seen time.Time, doubt bool) { return w.seen, !w.seen.IsZero() }

// Look returns the time, and whether it may decide what is removed: whatever looks too old
// when sure is false stays.
func (w *Watch) Look() (now time.Time, sure bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.look()
}

// look needs the lock.
func (w *Watch) look() (now time.Time, sure bool) {
	now, passed := w.clocks()
	if by := now.Round(0).Sub(w.wall.Round(0)) - (passed - w.passed); by.Abs() > Jump {
		w.until, w.jumped = passed+Doubt, by
	}
	w.wall, w.passed = now, passed
	return now, passed >= w.until
}

// Jumped returns how far the wall clock has jumped since it was asked before; after New also
// how long it is since the earlier process saw it, if that is a doubt. 0: it has not.
func (w *Watch) Jumped() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	by := w.jumped
	w.jumped = 0
	return by
}

// Mark returns what is to be kept for the next process.
func (w *Watch) Mark() Mark {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, _ := w.look()
	return Mark{Seen: now.Round(0), Left: max(w.until-w.passed, 0)}
}
