package timetable

import (
	"context"
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/minion/rules"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/wallclock"
	"dominion/internal/work/backlog"
	"dominion/internal/work/schedules"
)

const (
	settleLook = time.Second     // After a start, run looks so often for news of the overlord.
	slotLook   = 5 * time.Minute // The clock may be set, so no wait is longer.
	markEvery  = time.Hour       // A time that was right is saved so often.
	eventClock = rules.OwnPrefix + "clock"
)

// run starts the slots when they are due, until ctx ends. After a start it first waits for news of the overlord.
func (t *timetable) run(ctx, _ context.Context) {
	for began := time.Now(); ctx.Err() == nil; {
		pause := settleLook
		t.mu.Lock()
		if t.settled.IsZero() && time.Since(began) > agent.SettleTime {
			t.settleLocked()
		}
		t.announceMissedLocked()
		if len(t.saved.Held) == 0 || !t.settled.IsZero() && !t.agent.IsListLost() {
			pause = t.startDueLocked(ctx)
		}
		t.mu.Unlock()
		select {
		case <-time.After(pause):
		case <-t.wake:
		case <-ctx.Done():
		}
	}
}

// announceMissedLocked tells the agent of the slots that have passed, so that newer late work does not start first.
func (t *timetable) announceMissedLocked() {
	var missed []call.JobID
	now := t.agent.Now()
	for _, h := range t.saved.Held {
		delay := h.doc.DelayOf(t.agent.Name())
		slot := h.doc.Latest(latestOf(h.Last, h.queued), now.Add(-delay))
		onTimeSince := latestOf(t.settled, now.Add(-backlog.LateAfter))
		if !slot.IsZero() && (t.settled.IsZero() || slot.Add(delay).Before(onTimeSince)) {
			missed = append(missed, h.doc.JobOf(slot))
		}
	}
	t.agent.ExpectSlots(missed)
}

// startDueLocked returns the time until the next look.
func (t *timetable) startDueLocked(ctx context.Context) time.Duration {
	var awaited []call.JobID // Only these slots keep their place. One that waits for its spread has none.
	defer func() { t.agent.ExpectSlots(awaited) }()

	now, sure := t.clock.Look()
	if !sure && len(t.saved.Held) > 0 {
		t.sureSince = time.Time{}
		events.Report(t.agent, eventClock, event.Warning,
			"schedules do not run, because the clock has jumped, or differs from the overlord's")
		if time.Since(t.askedTime) >= slotLook { // Each offer leads to another look.
			t.askedTime = time.Now()
			t.runs.askForOffer()
		}
		return slotLook
	}
	events.Report(t.agent, eventClock, event.OK, "no schedule waits for the clock")
	if t.sureSince.IsZero() || t.sureSince.After(now) {
		t.sureSince = now
	}
	if sure && now.Sub(t.saved.Sure).Abs() > markEvery {
		t.saved.Sure = now
	}
	pause := slotLook
	for id, h := range t.saved.Held {
		slot, due := h.findDue(now, t.sureSince, h.doc.DelayOf(t.agent.Name()))
		switch {
		case h.doc.IsOver(now):
			t.dropLocked(id, "the schedule has expired")
		case slot.IsZero(), h.awaitsSuccessor:
		case due.After(now):
			pause = min(pause, due.Sub(now))
		case t.awaitsNewsLocked(slot.Add(h.doc.DelayOf(t.agent.Name())), now):
			pause, awaited = min(pause, settleLook), append(awaited, h.doc.JobOf(slot))
		default:
			pause = 0
			h.queued = slot
			if err := t.startLocked(ctx, h, slot, now); err != nil {
				h.Last = slot
				t.agent.Log().Warn("scheduled run not started", "name", h.doc.Name, "error", err)
				if call.CodeOf(err) == call.Failed { // For that code, audit verify wants a record on this machine.
					err = call.Errorf(call.Expired, "%s", call.DetailOf(err))
				}
				t.runs.add(h.Via, h.doc.JobOf(slot), id, slot, agent.Failure(err))
			}
		}
	}
	_ = t.saveLocked() // The next slot reports a full disk.
	return pause
}

// findDue returns the slot to start next, and when. Of missed slots only the last one runs, and it keeps its delay,
// since a whole rack may return at once.
func (h *heldSchedule) findDue(now, ready time.Time, delay time.Duration) (slot, due time.Time) {
	last := latestOf(h.Last, h.queued)
	if last.After(now.Add(wallclock.Jump)) { // A clock that was ahead must not block the slots until then.
		last, h.Last, h.queued = now, now, now
	}
	if slot = h.doc.Latest(last, now.Add(-delay)); slot.IsZero() {
		slot = h.doc.Next(latestOf(last, now.Add(-delay)))
	}
	if due = slot.Add(delay); due.Before(ready.Add(-time.Minute)) {
		return slot, ready.Add(delay)
	}
	return slot, due
}

// startLocked gives the run of a slot to the agent, where it may wait for its turn.
func (t *timetable) startLocked(ctx context.Context, h *heldSchedule, slot, now time.Time) error {
	a, due := t.agent, slot.Add(h.doc.DelayOf(t.agent.Name()))
	w, err := t.prepareLocked(h, slot)
	switch late := h.checkDue(due, now); {
	case !h.Lease.Covers(now):
		return call.Errorf(call.Expired, "the schedule's lease has expired")
	case err != nil:
		return err
	case a.CheckMaintenance(now) != nil:
		return call.Errorf(call.Stopped, "%s", schedules.InMaintenance)
	case late != nil:
		return late
	case slices.ContainsFunc(a.ListCalls(), func(other *agent.Work) bool {
		return other.Slot() == nil && other.IsRunningStepsOf(w) // That is how dominion schedule run arrives.
	}):
		return errOverlap
	}
	for _, previous := range t.listRunning() {
		if previous.Slot().Name != h.doc.Name {
			continue
		}
		if isDropped := a.DropQueuedRun(previous); !isDropped {
			return errOverlap
		}
	}

	w.Slot().Began = now.UnixNano()
	expiry := now.Add(time.Hour)
	if h.doc.Within > 0 {
		expiry = due.Add(h.doc.Within)
	}
	return a.StartSteps(ctx, w, due, expiry, func() error { return t.useSlot(w.Slot()) }, t.newFinisher(w))
}

// useSlot makes sure that no later process starts a slot, whichever version of its schedule that has. It also keeps
// the digest of the last output.
func (t *timetable) useSlot(slot *agent.SlotRun) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, h := range t.saved.Held {
		if id == slot.Schedule {
			h.Output = slot.Output
		}
		if h.doc.Name == slot.Name && h.doc.Overlord == slot.Owner {
			h.Last = latestOf(h.Last, slot.Slot)
		}
	}
	if err := t.saveLocked(); err != nil { // With this code, the run counts as missed.
		return call.Errorf(call.Expired, "cannot record the run on the agent's disk: %v; no step has run",
			fileop.Cause(err))
	}
	return nil
}

// adopt takes over the run of an earlier process, unless it has a result.
func (t *timetable) adopt(w *agent.Work) agent.Finisher {
	if t.runs.has(w.Order().Job) {
		return nil
	}

	t.reportStart(w)
	return t.newFinisher(w)
}

// reportStart tells the overlord of a run, which may break the machine before it has a result.
func (t *timetable) reportStart(w *agent.Work) {
	if run := t.describeRun(w.Slot()); run.Began != 0 {
		t.runs.addStart(w.Overlord(), w.Order().Job, run)
	}
}

func (t *timetable) describeRun(slot *agent.SlotRun) schedules.Run {
	return schedules.Run{Schedule: slot.Schedule, Slot: slot.Slot, Machine: t.agent.Name(), Began: slot.Began}
}

func (t *timetable) newFinisher(w *agent.Work) agent.Finisher {
	slot := w.Slot()
	return func(r *fleetpb.Result) error {
		t.runs.addResult(w.Overlord(), w.Order().Job, t.describeRun(slot), r)
		return t.useSlot(slot) // It may have been refused before its turn.
	}
}
