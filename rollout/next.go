package rollout

import (
	"fmt"
	"time"
)

// State is what must be remembered of a roll-out, because neither its plan nor its
// results tell it.
type State struct {
	Begun     int       // stages that have begun
	Since     time.Time // when the newest of them did
	Rested    time.Time // when it had all its results, and the pause after it began; zero: it has not
	Confirmed int       // stages that may begin as far as somebody was asked
	PausedBy  string    // who holds the roll-out up; empty: nobody
}

// Step is what a roll-out does next.
type Step int

// The steps. They travel between versions and are never renumbered.
const (
	Begin   Step = 0 // the next stage begins
	Await   Step = 1 // the running stage has machines without a result
	Rest    Step = 2 // the pause between two stages
	Ask     Step = 3 // somebody has to confirm the next stage
	Paused  Step = 4 // somebody holds it up
	Stopped Step = 5 // more machines failed than are tolerated
	Done    Step = 6 // all stages are over
)

var stepNames = [...]string{"begins", "running", "resting", "unconfirmed", "paused", "stopped", "done"}

// String returns the word shown to people: "paused".
func (s Step) String() string {
	if s < 0 || int(s) >= len(stepNames) {
		return fmt.Sprintf("step %d", int(s))
	}
	return stepNames[s]
}

// Position is what the results say of a roll-out.
type Position struct {
	Stages   int // in all
	Machines int // in all of them
	Coming   int // in the stage after those that have begun; 0: there is none
	Over     int // of the stages that have begun, those whose machines all have a result
	Failures int
}

// Progress is how far a roll-out is.
type Progress struct {
	Step      Step
	Until     time.Time // with Rest: when the next stage begins
	Stage     int       // the newest that has begun, from 1; 0: none has
	Stages    int
	Coming    int // machines of the stage after it
	Failures  int
	Tolerated int    // of them
	PausedBy  string // who holds it up; empty: nobody
}

// Progress says how far a roll-out is at a time.
func (r *Rules) Progress(p Position, s State, now time.Time) Progress {
	next, until := r.Next(p, s, now)
	return Progress{
		Step: next, Until: until, Stage: s.Begun, Stages: p.Stages, Coming: p.Coming, Failures: p.Failures, Tolerated: r.Tolerated(p.Machines), PausedBy: s.PausedBy,
	}
}

// Next says what a roll-out does now. With Rest, until is when it is over.
func (r *Rules) Next(p Position, s State, now time.Time) (next Step, until time.Time) {
	switch {
	case p.Failures > r.Tolerated(p.Machines):
		return Stopped, until
	case p.Over < s.Begun:
		return Await, until
	case s.Begun >= p.Stages:
		return Done, until
	case s.PausedBy != "":
		return Paused, until
	case s.Begun == 0:
		return Begin, until
	case r.Confirm && s.Confirmed <= s.Begun:
		return Ask, until
	}
	if until = s.Rested.Add(r.Pause); r.Pause > 0 && now.Before(until) {
		return Rest, until
	}
	return Begin, time.Time{}
}
