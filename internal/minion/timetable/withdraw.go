package timetable

import (
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/work/schedules"
)

// stopWithdrawn stops the runs that an offer no longer allows. The caller must not hold the mutex, because a queued
// run finishes at once, and its Finisher takes it.
func (t *timetable) stopWithdrawn(via string, granted map[string]bool, offer schedules.Offer) {
	for _, w := range t.listRunning() {
		if !t.agent.IsSameOverlord(via, w.Overlord()) {
			continue
		}

		switch kind, why := chooseStop(offer, w.Slot(), granted[w.Slot().Schedule], w.YieldsToMaintenance()); kind {
		case withCleanup:
			t.agent.StopWithCleanup(w, why)
		case cancellation, final:
			t.agent.StopSteps(w, why, kind == final)
		}
	}
}

// stopKind says which steps follow a stop.
type stopKind int

const (
	noStop       stopKind = iota
	cancellation          // The steps with always follow.
	withCleanup           // They follow for a limited time.
	final                 // No step follows.
)

// chooseStop returns what an offer means for a run. The final reasons come first.
func chooseStop(offer schedules.Offer, run *agent.SlotRun, isGranted, yields bool) (stopKind, error) {
	id := run.Schedule
	stop, hasStop := offer.FindStop(id)
	isCancelled := !isGranted && slices.Contains(offer.Cancel, id)
	isReported := func(u schedules.Used) bool { return u.Name == run.Name && u.Finished >= run.Slot.UnixMilli() }
	isMissedMaintenance := func(u schedules.Used) bool {
		return u.Name == schedules.AnyName && run.Began != 0 && u.Skipped > time.Unix(0, run.Began).UnixMilli()
	}

	switch {
	case slices.Contains(offer.Halt, id):
		return final, call.Errorf(call.Cancelled, "the schedule's signer was removed")
	case stop.IsFinal, !isGranted && !offer.IsPartial && !offer.Withdraws(id):
		return final, call.Errorf(call.Denied, "the schedule may no longer run on this machine")
	case isCancelled && hasStop:
		return withCleanup, call.Errorf(call.Cancelled, "%.300s", stop.Why)
	case isCancelled:
		return cancellation, call.Errorf(call.Cancelled, "the schedule was stopped")
	case hasStop:
		return withCleanup, call.Errorf(call.Denied, "%.300s", stop.Why)
	case len(offer.Rests) > 0 && yields:
		return withCleanup, call.Errorf(call.Denied, "the machine is in maintenance")
	case yields && slices.ContainsFunc(offer.Used, isMissedMaintenance):
		return withCleanup, call.Errorf(call.Denied, "the machine was in maintenance during this run")
	case slices.ContainsFunc(offer.Used, isReported):
		return withCleanup, call.Errorf(call.Denied, "the overlord already has a result of this run; "+
			"the machine was reverted to an earlier state")
	}
	return noStop, nil
}
