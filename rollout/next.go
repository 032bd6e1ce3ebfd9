package rollout

import (
	"fmt"
	"time"
)

// State is the part of a rollout that must be stored, because neither its plan nor its results imply it.
type State struct {
	Begun     int       // stages that have begun
	Since     time.Time // when the latest one began
	Rested    time.Time // when it had all its results and the pause began; zero: not yet
	Confirmed int       // stages that the operator has allowed to begin
	PausedBy  string    // the operator who paused it; empty: not paused
}

// Step is a rollout's next action.
type Step int

// The steps. They travel between versions and are never renumbered.
const (
	Begin   Step = 0 // the next stage begins
	Await   Step = 1 // the running stage has machines without a result
	Rest    Step = 2 // the pause between two stages
	Ask     Step = 3 // an operator has to confirm the next stage
	Paused  Step = 4 // an operator paused it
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

// Position summarizes the plan and results of a rollout.
type Position struct {
	Stages   int // total
	Machines int // total
	Coming   int // machines in the next stage; 0: there is none
	Over     int // begun stages that have all their results
	Failures int
	Watched  int // so many of the first stages get CanaryTime
}

// Progress describes how far a rollout has come.
type Progress struct {
	Step      Step
	Until     time.Time // with Rest: when the next stage begins; with Await: when health is checked, or zero
	Stage     int       // the latest one begun, from 1; 0: none
	Stages    int
	Coming    int // machines in the next stage
	Failures  int
	Tolerated int    // failures allowed
	PausedBy  string // the operator who paused it; empty: not paused
	WaitsFor  string // with Begin: the rollout whose turn it is, as in "job 0193… of ann"; empty: none
}

// Progress returns a rollout's progress at now.
func (r *Rules) Progress(p Position, s State, now time.Time) Progress {
	next, until := r.Next(p, s, now)
	return Progress{
		Step: next, Until: until, Stage: s.Begun, Stages: p.Stages, Coming: p.Coming, Failures: p.Failures, Tolerated: r.Tolerated(p.Machines), PausedBy: s.PausedBy,
	}
}

// Next returns a rollout's step at now. With Rest, until is the end of the pause.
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
	pause := r.FindPause(s.Begun, p.Watched)
	if until = s.Rested.Add(pause); pause > 0 && now.Before(until) {
		return Rest, until
	}
	return Begin, time.Time{}
}

// FindPause returns the pause after a stage, which is counted from 1. watched is Position.Watched.
func (r *Rules) FindPause(stage, watched int) time.Duration {
	if stage <= watched {
		return max(r.Pause, CanaryTime)
	}
	return r.Pause
}
