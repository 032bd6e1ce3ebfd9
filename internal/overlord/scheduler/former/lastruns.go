package former

import (
	"slices"
	"time"

	"dominion/internal/work/steps"
)

// This file is about the runs that outlast their version of a schedule. They are judged and watched like any other.

// keptSteps are those of a version that nobody can sign again, while one of its runs may go on.
type keptSteps struct {
	Args []byte `json:"args"`
	Salt []byte `json:"salt"`
}

// findPlan returns the steps of a schedule with their salt, or nil if they are no longer kept. The caller holds the
// mutex.
func (k *Keeper) findPlan(e *entry) (_ *steps.Plan, salt []byte) {
	kept := keptSteps{e.signed.Args, e.signed.Salt}
	if e.Kept != nil {
		kept = *e.Kept
	}
	if kept.Args == nil {
		return nil, nil
	}

	if e.list == nil {
		list, err := steps.Parse(kept.Args)
		if err != nil {
			return nil, nil
		}
		e.list = list
	}
	return steps.NewPlan(e.list, k.Methods.Versions), kept.Salt
}

// setEndLocked is entry.setEnd for a version that machines may be running.
func (k *Keeper) setEndLocked(e *entry, state string) {
	kept, isInRun := keptSteps{e.signed.Args, e.signed.Salt}, k.isInRunLocked(e)
	e.setEnd(state)
	if isInRun && kept.Args != nil && e.signed.Args == nil {
		e.Kept = &kept
	}
}

// isInRunLocked reports whether a result of a version is awaited.
func (k *Keeper) isInRunLocked(e *entry) bool {
	if len(e.Open) > 0 || k.Parent == nil && e.State == active && len(e.listUnopenedRuns(time.Now())) > 0 {
		return true
	}
	for _, begun := range k.begun {
		if begun.schedule == e.ID {
			return true
		}
	}
	return false
}

// dropKeptStepsLocked deletes the steps of a version whose last runs have finished, or are overdue.
func (k *Keeper) dropKeptStepsLocked(e *entry) {
	age := time.Since(e.Since)
	if e.Kept != nil && age > confirmTime && (age > e.Timeout+reportTime || !k.isInRunLocked(e)) {
		e.Kept, e.list, e.dirty = nil, nil, true
		k.replanLocked()
	}
}

// needsJudging reports whether a freeze or a withdrawn right may have a run of the version to stop.
func (e *entry) needsJudging() bool {
	switch e.State {
	case active, paused:
		return true
	case restored, ended:
		return e.mayBeRunning()
	}
	return e.State == replaced && e.Kept != nil
}

// hasEndedAsLocked reports whether a version or one of its successors has had a state. A later signature does not lift
// the stop of a run.
func (k *Keeper) hasEndedAsLocked(e *entry, state string) bool {
	return slices.ContainsFunc(k.entries, func(other *entry) bool {
		return other.Name == e.Name && other.Serial >= e.Serial && (other.State == state || other.ReplacedIn == state)
	})
}
