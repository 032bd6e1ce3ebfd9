package scheduler

import (
	"context"
	"iter"
	"slices"
	"time"

	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/work/schedules"
)

// ListPending returns the active schedules, also with the machines that the policy denies today.
func (k *Keeper) ListPending(ctx context.Context) (list []recheck.Pending) {
	for _, e := range k.readPlan().entries {
		if e.State != active {
			continue
		}
		pending := e.describePending(time.Now())
		pending.IsHidden = !k.isVisible(ctx, e)
		list = append(list, pending)
	}
	return list
}

func (e *entry) describePending(now time.Time) recheck.Pending {
	next := e.Next(now)
	return recheck.Pending{
		Work: e.work, Name: e.Name, Machines: e.work.Machines, At: next, Later: sampleSlots(e.Opened, next),
	}
}

// sampleSlots yields the slots of the year after one. Of a schedule that runs more often, it takes about one an hour.
func sampleSlots(s *schedules.Opened, after time.Time) iter.Seq[time.Time] {
	const gap = 52 * time.Minute // It divides no hour, so the samples meet different minutes.
	return func(yield func(time.Time) bool) {
		for slot := after; !slot.IsZero() && slot.Sub(after) < 366*day; {
			slot = s.Next(slot.Add(gap))
			if slot.IsZero() || !yield(slot) {
				return
			}
		}
	}
}

// listSignedWork returns the schedules that run, or would after a pause.
func (k *Keeper) listSignedWork(ctx context.Context) (list []core.SignedWork) {
	if len(k.plan.Load().entries) == 0 {
		return nil
	}

	p := k.readPlan()
	for _, e := range p.entries {
		if e.State != active && e.State != paused {
			continue
		}
		advice := schedules.DescribeTakeover(e.Name, p.Roster != nil)
		if !p.isTop {
			advice = "it is managed on the top overlord"
		}
		list = append(list, core.SignedWork{
			What: "the schedule " + e.Name, Signer: e.Operator(), Advice: advice,
			Machines: slices.Concat(e.allowed, e.pausedOn), IsHidden: !k.isVisible(ctx, e),
		})
	}
	return list
}
