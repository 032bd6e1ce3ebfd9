package scheduler

import (
	"context"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/text/nameset"
)

// begunRun is a run whose start a machine has reported.
type begunRun struct {
	schedule string // schedule is the id.
	slot     time.Time
}

func (b begunRun) isOf(schedule string, slot time.Time) bool {
	return b.schedule == schedule && b.slot.Equal(slot)
}

func (l *ledger) findBegun(e *entry, machine string) begunRun {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.begun[problemKey{e.Name, machine}]
}

func (l *ledger) forgetBegun(machines nameset.Set) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.begun, func(key problemKey, _ begunRun) bool { return machines.Has(key.machine) })
}

// isInRun reports whether a result of a version is awaited.
func (l *ledger) isInRun(e *entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.listOpenRuns(e, time.Now())) > 0 {
		return true
	}
	for _, begun := range l.begun {
		if begun.schedule == e.ID {
			return true
		}
	}
	return false
}

// listOpenRuns includes the runs that may have begun although they are not open yet: one that is just due, or one that
// was due while the machines were getting the schedule.
func (l *ledger) listOpenRuns(e *entry, now time.Time) []run {
	b := e.copyBook()
	if l.Parent != nil || e.State != active {
		return b.Open
	}

	for _, slot := range []time.Time{e.Next(b.Cursor.Add(-confirmTime)), e.Next(b.Cursor)} {
		at, isOpen := b.findRun(slot)
		isKnown := isOpen || slices.ContainsFunc(b.Closed, func(s summary) bool { return s.Slot.Equal(slot) })
		if !isKnown && slot.After(e.Since) && slot.Before(now) {
			b.Open = slices.Insert(b.Open, at, run{Slot: slot, awaited: unfold(e.Machines)})
		}
	}
	return b.Open
}

// unfinishedRun is a run with cleanup that a machine has begun. If the machine is reverted, revoked or dies meanwhile,
// no result says that it is still drained.
type unfinishedRun struct {
	deadline time.Time
	result   cleanups.Result // result counts after the deadline. It keeps the steps of a schedule that is stopped.
}

// trackUnfinishedLocked notes whether the last run that a machine has begun lacks its result.
func (l *ledger) trackUnfinishedLocked(key problemKey, attempts []attempt) {
	var last attempt
	for _, a := range attempts {
		if a.Unfinished != "" || a.TookUs > 0 {
			last = a
		}
	}

	e := l.plan.Load().findEntry(last.Unfinished)
	if e == nil {
		delete(l.unfinished, key)
		delete(l.begun, key)
		return
	}

	slot := time.UnixMilli(last.Slot)
	l.begun[key] = begunRun{schedule: e.ID, slot: slot}
	if plan, salt := e.readSteps(); plan != nil && plan.HasCleanup() {
		l.unfinished[key] = &unfinishedRun{
			deadline: time.Unix(0, min(last.Began, time.Now().UnixNano())).Add(e.Timeout + reportTime),
			result: cleanups.Result{
				Job: e.JobOf(slot), Machines: []string{key.machine}, Code: call.NoAnswer,
				PeerOf: func(machine string) string { return machine }, Plan: plan, Salt: salt,
			},
		}
	}
}

// reportUnfinished opens the events of cleanup for the runs whose results are overdue. Results wait on their
// machines while the overlord is down or on hold.
func (l *ledger) reportUnfinished(ctx context.Context) error {
	if time.Since(l.Started) < reportTime || time.Since(l.Storage.RestoredAt()) < reportTime {
		return nil
	}

	overdue := make(map[*unfinishedRun]bool)
	var results []cleanups.Result
	l.mu.Lock()
	for _, r := range l.unfinished {
		if time.Now().After(r.deadline) {
			results, overdue[r] = append(results, r.result), true
		}
	}
	l.mu.Unlock()
	if err := l.Cleanups.NoteResults(ctx, results...); err != nil {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.unfinished, func(_ problemKey, r *unfinishedRun) bool { return overdue[r] })
	return nil
}
