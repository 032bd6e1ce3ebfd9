package timetable

import (
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/text/phrase"
	"dominion/internal/work/schedules"
)

var errOverlap = call.Errorf(call.Expired, "the previous run had not finished")

// mayBegin decides about a run just before its first step. A scheduled one may have waited for a worker, and one by
// hand for its stage or its time.
func (t *timetable) mayBegin(w *agent.Work) error {
	if slot := w.Slot(); slot != nil {
		if t.isOtherRunBegun(w, slot.Name) {
			return errOverlap
		}
		if err := t.checkStillDue(w); err != nil {
			return err
		}
		t.reportStart(w)
		return nil
	}

	name, mayOverlap := schedules.ParseManualRun(w.Comment())
	if name != "" && !mayOverlap && !w.IsDryRunOfSteps() && t.isOtherRunBegun(w, name) {
		return call.Errorf(call.Conflict, "another run of %s has not finished on this machine; "+
			"wait for it, or add --overlap", name)
	}
	return nil
}

// isOtherRunBegun reports whether a run of a schedule is under way, by its times or by hand.
func (t *timetable) isOtherRunBegun(w *agent.Work, name string) bool {
	return slices.ContainsFunc(t.agent.ListCalls(), func(other *agent.Work) bool {
		if other == w || !other.HasBegunSteps() {
			return false
		}
		if slot := other.Slot(); slot != nil {
			return slot.Name == name
		}
		byHand, _ := schedules.ParseManualRun(other.Comment())
		return byHand == name && !other.IsDryRunOfSteps()
	})
}

// checkStillDue returns nil if the machine still has the steps of a scheduled run, and its time is not over.
func (t *timetable) checkStillDue(w *agent.Work) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	slot, now := w.Slot(), t.agent.Now()
	for id, h := range t.saved.Held {
		if id == slot.Schedule || h.doc.Name == slot.Name && h.doc.Overlord == slot.Owner && t.hasStepsOf(id, w) {
			return h.checkDue(slot.Slot.Add(h.doc.DelayOf(t.agent.Name())), now)
		}
	}
	return call.Errorf(call.Stopped, "the schedule was paused, changed or removed, or had expired, before this run "+
		"could start")
}

func (t *timetable) hasStepsOf(id string, w *agent.Work) bool {
	signed, err := t.readDocument(id)
	return err == nil && w.HasSteps(signed.Args)
}

// checkDue returns why a run that was due at some time must not start now, or nil.
func (h *heldSchedule) checkDue(due, now time.Time) error {
	switch {
	case due.Before(h.findRestEnd(now)):
		return call.Errorf(call.Stopped, "%s", schedules.InMaintenance)
	case h.doc.Within > 0 && now.Sub(due) > h.doc.Within:
		return call.Errorf(call.Expired, "the run could not start within %s", phrase.Duration(h.doc.Within))
	}
	return nil
}
