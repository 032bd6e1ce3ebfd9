package scheduler

import (
	"slices"
	"time"

	"dominion/internal/work/schedules"
)

// The states of a version. Only an active one is offered.
const (
	active    = "active"
	paused    = schedules.Paused
	lapsed    = "lapsed"    // Its lease has expired.
	revoked   = "revoked"   // Its signer was revoked.
	restored  = "restored"  // It comes from a backup, and may have been removed since.
	ended     = "ended"     // Its last day is over.
	stopped   = "stopped"   // An operator has removed it.
	replaced  = "replaced"  // Its name has a newer version.
	withdrawn = "withdrawn" // The parent offers it no more.
)

// transitions has the states that may follow each state.
var transitions = map[string][]string{
	active:   {paused, lapsed, revoked, restored, ended, stopped, replaced, withdrawn},
	paused:   {active, revoked, restored, ended, stopped, replaced},
	lapsed:   {active, paused, revoked, restored, ended, stopped, replaced},
	revoked:  {stopped, replaced, withdrawn},
	restored: {stopped, replaced},
	ended:    {stopped, replaced},
	replaced: {stopped},
	stopped:  {stopped}, // A second removal also counts for what was approved or has returned since the first.
}

// moveTo changes the state if transitions allows that. A version that nobody can sign again loses its steps.
func (e *entry) moveTo(next string) (hasMoved bool) {
	if !slices.Contains(transitions[e.State], next) {
		return false
	}

	if next == replaced && e.awaitsSigner() {
		e.ReplacedIn = e.State
	}
	e.State = next
	if !e.isLive() {
		e.Since = time.Now()
	}
	if e.Kept == nil && (next == stopped || next == replaced || next == withdrawn) {
		e.signed, e.list = e.signed.WithoutSteps(), nil
	}
	return true
}

// isLive reports whether the schedule has not ended for good.
func (e *entry) isLive() bool { return e.State == active || e.State == paused || e.State == lapsed }

// awaitsSigner reports whether the schedule has ended without anybody's wish.
func (e *entry) awaitsSigner() bool { return e.State == revoked || e.State == restored }

// needsJudging reports whether a freeze or a withdrawn right may have a run of the version to stop.
func (e *entry) needsJudging(now time.Time) bool {
	switch e.State {
	case active, paused:
		return true
	case restored, ended:
		return e.mayBeRunning(now)
	}
	return e.State == replaced && e.Kept != nil
}

// mayBeRunning reports whether a machine may still have a run of a schedule that is not active.
func (e *entry) mayBeRunning(now time.Time) bool {
	return e.State == paused || now.Sub(e.Since) <= e.Timeout+day || e.MayRun != ""
}
