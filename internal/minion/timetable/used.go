package timetable

import (
	"time"

	"dominion/internal/minion/agent"
	"dominion/internal/work/schedules"
)

// lateAfter is the delay from which a start suggests that the machine was suspended, or reverted with its memory.
const lateAfter = 30 * time.Second

// skipSlots takes from an offer which slots must not start. The disk cannot know them after a snapshot or an absence.
func (h *heldSchedule) skipSlots(offer schedules.Offer, machine string, now time.Time) {
	if !offer.IsPartial {
		h.RestUntil, h.Planned = h.findRestEnd(now), nil
		if h.RestUntil.After(now) { // The slots of a maintenance that ends early stay skipped.
			h.RestUntil = now.Round(0)
		}
	}
	h.Planned = schedules.UniteRests(h.Planned, offer.Planned)
	for _, r := range offer.Rests {
		h.RestUntil = latestOf(h.RestUntil, r.Until)
	}

	for _, u := range offer.Used {
		switch skipped := time.UnixMilli(u.Skipped); u.Name {
		case schedules.AnyName:
			h.RestUntil = latestOf(h.RestUntil, skipped)
		case h.doc.Name:
			h.Last = latestOf(h.Last, time.UnixMilli(u.Slot), skipped.Add(-h.doc.DelayOf(machine)))
		}
	}
}

// findRestEnd returns the end of the last maintenance that has begun by now. No slot before it starts.
func (h *heldSchedule) findRestEnd(now time.Time) time.Time {
	end := h.RestUntil
	for _, r := range h.Planned {
		if !r.From.After(now) {
			end = latestOf(end, r.Until)
		}
	}
	return end
}

// awaitsNewsLocked reports whether a late slot has to wait for an offer, and asks for one. A process that was reverted
// with its memory takes its dead session for alive until it sends something.
func (t *timetable) awaitsNewsLocked(due, now time.Time) bool {
	switch {
	case now.Sub(due) < lateAfter, !t.settled.Before(due):
		return false
	case t.askedNews.IsZero():
		t.askedNews = time.Now()
		t.runs.askForOffer()
	case time.Since(t.askedNews) > agent.SettleTime:
		t.settleLocked()
		return false
	}
	return true
}

// settleLocked notes that the slots up to now need no further news.
func (t *timetable) settleLocked() {
	t.settled, t.askedNews = t.agent.Now().Round(0), time.Time{}
}
