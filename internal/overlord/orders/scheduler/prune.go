package scheduler

import (
	"context"
	"maps"

	"dominion/internal/overlord/shared/directory"
	"dominion/internal/work/schedules"
)

// pruneUsed forgets, once a day, what is older than any slot that a machine makes up for.
func (k *Keeper) pruneUsed(ctx context.Context) error {
	now, sure := k.TrustedTime()
	if !sure || now.Sub(k.pruned).Abs() < day {
		return nil
	}
	k.pruned = now

	oldest, via := now.Add(-keptFor).UnixMilli(), k.plan.Load().via
	k.change(func(d *draft) {
		d.skips = d.skips.clone()
		for name, machines := range d.skips {
			isGone := name != schedules.AnyName && d.findEntry(name) == nil
			maps.DeleteFunc(machines, func(machine string, m schedules.Marks) bool {
				return isGone || m.Skipped < oldest || m.Skipped == unending && via[machine] == ""
			})
		}
	})
	return k.ledger.forgetSlots(ctx, via, func(_ string, m schedules.Marks) bool { return m.Slot < oldest })
}

// forgetRuns drops what is remembered of the runs of retired machines.
func (k *Keeper) forgetRuns(ctx context.Context, c directory.Change) error {
	if err := k.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.writing.Release(1)

	for _, e := range k.plan.Load().entries {
		maps.DeleteFunc(e.newest, func(machine string, _ int64) bool { return c.Names.Has(machine) })
	}

	k.ledger.forgetBegun(c.Names)
	return k.ledger.forgetSlots(ctx, nil, func(machine string, _ schedules.Marks) bool { return c.Names.Has(machine) })
}
