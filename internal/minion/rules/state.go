package rules

import (
	"time"

	"dominion/internal/event"
)

// A rule whose state changes again and again says so maxChanges times an hour; after that
// a state counts only when it has lasted for calm.
const (
	maxChanges = 6
	flapTime   = time.Hour
	calm       = 10 * time.Minute
)

// state is what a rule has found. It belongs to one goroutine.
type state struct {
	level   event.Level // that counts
	next    event.Level // that was found last
	since   time.Time   // since when next, or another trouble, was found; zero: it is level
	changes []time.Time // of the last hour
}

// see takes what was found now, and says whether there is an event, and since when it is
// so. hold is how long something has to be so.
func (s *state) see(found event.Level, now time.Time, hold time.Duration) (since time.Time, changed bool) {
	if found == s.level {
		s.next, s.since = found, time.Time{}
		return time.Time{}, false
	}
	// Of trouble that grows or shrinks while it is waited for, the beginning counts.
	if s.since.IsZero() || found != s.next && (found == event.OK || s.next == event.OK || s.level != event.OK) {
		s.since = now
	}
	s.next = found
	for len(s.changes) > 0 && now.Sub(s.changes[0]) > flapTime {
		s.changes = s.changes[1:]
	}
	if len(s.changes) >= maxChanges {
		hold = max(hold, calm)
	}
	if now.Sub(s.since) < hold {
		return time.Time{}, false
	}
	since = s.since
	s.level, s.since = found, time.Time{}
	s.changes = append(s.changes, now)
	return since, true
}
