package storage

import (
	"context"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
	"dominion/internal/work/maintenance"
	"dominion/target"
)

// maintenanceChange is one transaction on the periods.
type maintenanceChange struct {
	added    maintenance.Table
	replaced maintenance.Table // replaced periods go without an audit record of their own.
	ended    maintenance.Table
	why      string // why explains the end in the audit log, and may be empty.
}

// BeginMaintenance stores and audits a period for some machines, which may be a planned one. It returns the period as
// it was stored.
func (k *Storage) BeginMaintenance(
	ctx context.Context, actor string, machines []string, p maintenance.Period,
) (maintenance.Period, error) {
	k.maintenance.changing.Lock()
	defer k.maintenance.changing.Unlock()

	change, err := planMaintenance(k.maintenance.stored, machines, &p)
	if err != nil {
		return p, err
	}
	return p, k.changeMaintenanceLocked(ctx, actor, change)
}

// EnforceMaintenance puts a period in force at once, and queues BeginMaintenance; see QueueStop. p may inherit a
// reason.
func (k *Storage) EnforceMaintenance(
	ctx context.Context, actor string, machines []string, p *maintenance.Period,
) (await func(context.Context) error, _ error) {
	change, err := planMaintenance(k.Maintenance().own.periods, machines, p)
	if err != nil {
		return nil, err
	}

	note := k.NewStopNote(unstoredstops.MaintenanceSet, actor, target.Fold(machines))
	note.Period = *p

	c := &k.maintenance
	c.publish(func() { c.unstored = c.unstored.With(change.added) })
	return k.Unstored.QueueStop(&c.queue, note, func(context.Context) error {
		_, err := k.BeginMaintenance(ctx, actor, machines, *p) // It is not urgent, because scripts repeat it.
		if !unstoredstops.IsFault(err) {
			c.publish(func() { c.unstored = c.unstored.Without(change.added) })
		}
		return err
	}), nil
}

// RedoMaintenance is EnforceMaintenance for RedoStops. It leaves out the machines for which the period was stored, and
// those whose maintenance the same operator has removed or set anew since.
func (k *Storage) RedoMaintenance(ctx context.Context, note *unstoredstops.Note) error {
	machines, err := target.Unfold(note.Object)
	if err != nil {
		return err
	}

	p := note.Period
	for _, r := range note.Later {
		isSettled := r.Detail == p.String() || r.Action == "maintenance.end"
		if isSettled && r.Actor == note.Actor {
			machines = slices.DeleteFunc(machines, func(name string) bool { return target.Contains(r.Subject, name) })
		}
	}
	newer := k.Maintenance().own.periods.FindReplaced(machines, p).Select(func(_ string, own maintenance.Period) bool {
		return !own.IsPlanned && own.Since.After(p.Since)
	})
	machines = slices.DeleteFunc(machines, func(name string) bool { return len(newer[name]) > 0 })

	await, err := k.EnforceMaintenance(ctx, note.Actor, machines, &p)
	if err == nil {
		_ = await(ctx) // The queue repeats and logs a write that fails.
	}
	return err
}

// planMaintenance returns the change that adds p, and lets p inherit a reason.
func planMaintenance(periods maintenance.Table, machines []string, p *maintenance.Period) (maintenanceChange, error) {
	replaced := periods.FindReplaced(machines, *p)
	*p = p.InheritReason(replaced)
	renewed, err := periods.Without(replaced).MakeRoom(machines, *p)
	if err != nil {
		return maintenanceChange{}, call.Errorf(call.TooMany, "%v", err)
	}
	return maintenanceChange{added: maintenance.TableOf(machines, *p), replaced: replaced.With(renewed)}, nil
}

// CopyMaintenance gives a machine all periods of another.
func (k *Storage) CopyMaintenance(ctx context.Context, actor, from, to string) error {
	k.maintenance.changing.Lock()
	defer k.maintenance.changing.Unlock()

	periods := k.Maintenance().own.periods
	added := maintenance.Table{to: periods[from]}.Without(periods)
	return k.changeMaintenanceLocked(ctx, actor, maintenanceChange{added: added})
}

// EndMaintenance removes and audits the periods that ends picks.
func (k *Storage) EndMaintenance(
	ctx context.Context, actor, why string, ends func(machine string, p maintenance.Period) bool,
) error {
	k.maintenance.changing.Lock()
	defer k.maintenance.changing.Unlock()

	ended := k.Maintenance().own.periods.Select(ends)
	if len(ended.Without(k.maintenance.stored)) > 0 { // Its queued write would bring it back.
		return call.Errorf(call.Unavailable, "the maintenance cannot be removed until it is stored; see: dominion status")
	}
	return k.changeMaintenanceLocked(ctx, actor, maintenanceChange{ended: ended, why: why})
}

// RecordNoMaintenance audits that an operator has found no maintenance to remove; see IsShared.
func (k *Storage) RecordNoMaintenance(ctx context.Context, actor string, machines []string) error {
	if !k.isShared || len(machines) == 0 {
		return nil
	}
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		return auditMachines(tx, actor, "maintenance.end", machines, "there was none")
	})
}

// AdvanceMaintenance begins the planned periods that are due, and removes those whose time is over. It reports whether
// any has begun.
func (k *Storage) AdvanceMaintenance(ctx context.Context, actor string, now time.Time) (hasBegun bool, _ error) {
	k.maintenance.changing.Lock()
	defer k.maintenance.changing.Unlock()

	last, stored := k.Maintenance(), k.maintenance.stored
	imminent := last.periods.Select(func(_ string, p maintenance.Period) bool {
		notice := p.Since.Add(-maintenanceLead)
		return p.IsPlanned && notice.After(last.made) && !notice.After(now)
	})
	overdue := last.periods.Select(func(_ string, p maintenance.Period) bool {
		return p.Site != "" && p.IsPlanned == p.Covers(now)
	})
	if len(imminent)+len(overdue) > 0 {
		k.maintenance.put(stored) // The scheduler tells the machines when it sees a new value.
	}

	isDue := func(_ string, p maintenance.Period) bool { return p.IsPlanned && p.Covers(now) }
	change := maintenanceChange{
		added:    make(maintenance.Table),
		replaced: stored.Select(isDue),
		ended:    stored.Select(func(_ string, p maintenance.Period) bool { return !p.Until.After(now) }),
		why:      "its time is over",
	}
	for name, due := range change.replaced {
		for _, p := range due {
			p.IsPlanned = false
			change.added[name] = append(change.added[name], p)
		}
	}
	return len(change.added)+len(overdue) > 0, k.changeMaintenanceLocked(ctx, actor, change)
}

func (k *Storage) changeMaintenanceLocked(ctx context.Context, actor string, c maintenanceChange) error {
	machines := c.added.With(c.ended).ListMachines()
	if len(machines) == 0 {
		return nil
	}

	next := k.maintenance.stored.Without(c.replaced).Without(c.ended).With(c.added)
	ctx = store.Important(context.WithoutCancel(ctx)) // It stops work, and the cache must learn the outcome.
	err := k.DB.Update(ctx, func(tx *store.Tx) error {
		for _, name := range machines {
			if err := tx.PutMaintenance(ctx, name, next); err != nil {
				return err
			}
		}
		return c.writeAudit(tx, actor)
	})
	if err == nil {
		k.maintenance.put(next)
	}
	return err
}

func (c maintenanceChange) writeAudit(tx *store.Tx, actor string) error {
	for _, p := range c.ended.ListPeriods() {
		detail := strings.TrimPrefix(c.why+"; it was "+p.String(), "; ")
		if err := auditMachines(tx, actor, "maintenance.end", p.Machines, detail); err != nil {
			return err
		}
	}

	for _, p := range c.added.ListPeriods() {
		action := "maintenance.begin"
		if p.IsPlanned {
			action = "maintenance.plan"
		}
		if err := auditMachines(tx, actor, action, p.Machines, p.String()); err != nil {
			return err
		}
	}
	return nil
}
