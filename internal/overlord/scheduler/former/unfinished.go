package former

import (
	"context"
	"maps"
	"time"

	"dominion/call"
	"dominion/internal/overlord/cleanups"
)

// begunRun is a run whose start a machine has reported.
type begunRun struct {
	schedule string // schedule is the id.
	slot     time.Time
}

func (b begunRun) isOf(schedule string, slot time.Time) bool {
	return b.schedule == schedule && b.slot.Equal(slot)
}

// unfinishedRun is a run with cleanup that a machine has begun. If the machine is reverted, revoked or dies meanwhile,
// no result says that it is still drained.
type unfinishedRun struct {
	deadline time.Time
	result   cleanups.Result // result counts after the deadline. It keeps the steps of a schedule that is stopped.
}

// trackUnfinishedLocked notes whether the last run that a machine has begun lacks its result.
func (k *Keeper) trackUnfinishedLocked(key problemKey, attempts []attempt) {
	var last attempt
	for _, a := range attempts {
		if a.Unfinished != "" || a.TookUs > 0 {
			last = a
		}
	}

	e := k.findLocked(last.Unfinished)
	if e == nil {
		delete(k.unfinished, key)
		delete(k.begun, key)
		return
	}

	slot := time.UnixMilli(last.Slot)
	k.begun[key] = begunRun{schedule: e.ID, slot: slot}
	if plan, salt := k.findPlan(e); plan != nil && plan.HasCleanup() {
		k.unfinished[key] = unfinishedRun{
			deadline: time.Unix(0, min(last.Began, time.Now().UnixNano())).Add(e.Timeout + reportTime),
			result: cleanups.Result{
				Job: e.JobOf(slot), Machines: []string{key.machine}, Code: call.NoAnswer,
				PeerOf: func(machine string) string { return machine }, Plan: plan, Salt: salt,
			},
		}
	}
}

// reportUnfinishedLocked opens the events of cleanup for the runs whose results are overdue. Results wait on their
// machines while the overlord is down or on hold.
func (k *Keeper) reportUnfinishedLocked(ctx context.Context) error {
	if time.Since(k.Started) < reportTime || time.Since(k.Storage.Restore().Ended) < reportTime {
		return nil
	}

	now := time.Now()
	var results []cleanups.Result
	for _, r := range k.unfinished {
		if now.After(r.deadline) {
			results = append(results, r.result)
		}
	}
	if err := k.Cleanups.NoteResults(ctx, results...); err != nil {
		return err
	}

	maps.DeleteFunc(k.unfinished, func(_ problemKey, r unfinishedRun) bool { return now.After(r.deadline) })
	return nil
}
