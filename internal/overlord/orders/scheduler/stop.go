package scheduler

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// StopSchedule implements ScheduleServiceHandler.
func (k *Keeper) StopSchedule(ctx context.Context, r *apipb.StopScheduleRequest) (*apipb.Schedule, error) {
	_, seen, err := k.findOwned(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	return k.applyStop(ctx, k.Storage.NewStopNote(unstoredstops.ScheduleRemove, caller.From(ctx).Actor(), r.Name), seen)
}

// RedoStop pauses or removes a schedule before any is offered; see Storage.RedoStops. A new version supersedes a
// removal, but inherits a pause.
func (k *Keeper) RedoStop(ctx context.Context, note *unstoredstops.Note) {
	e := k.plan.Load().findEntry(note.Object)
	if e == nil || e.State == stopped {
		return
	}

	subject := "schedule/" + e.Name
	isSettled := note.HasLater(subject, "schedule.set")
	if note.Kind == unstoredstops.SchedulePause {
		isRemoval := func(r *auditpb.Record) bool { return r.Subject == subject && r.Detail == stopped }
		wasRemoved := slices.ContainsFunc(note.Later, isRemoval)
		isSettled = wasRemoved || note.HasLater(subject, "schedule.pause", "schedule.resume")
	}
	if !isSettled {
		_, _ = k.applyStop(ctx, note, e) // The queue repeats and logs a write that fails.
	}
}

// applyStop puts a stop in force, and tells the machines while it is being stored. The caller was admitted for seen.
func (k *Keeper) applyStop(
	ctx context.Context, note *unstoredstops.Note, seen *entry,
) (_ *apipb.Schedule, err error) {
	name := note.Object
	k.change(func(d *draft) {
		e := d.findEntry(name)
		if e == nil || e.Operator() != seen.Operator() {
			err = errJustChanged(name)
			return
		}
		if k.plan.Load().isFromBackup { // A version from after the backup may have any target.
			e.Machines = fold(append(unfold(e.Machines), k.peers.findUnasked(k.plan.Load())...))
		}
		if note.Kind == unstoredstops.SchedulePause {
			d.pauseEntry(e, k.choosePause(e, caller.From(ctx), note), note.Actor, note.Reason)
		} else {
			d.endEntry(e, stopped, note.Actor)
		}
	})
	if err != nil {
		return nil, err
	}

	awaitStored := k.Storage.RetryStop(note, k.lockAndSave)
	out, err := k.awaitSchedule(ctx, name)
	if err := awaitStored(ctx); err != nil {
		return nil, err
	}
	return out, err
}

// findOwned returns a schedule that the caller may stop. During a hold it first lets the machines return theirs.
func (k *Keeper) findOwned(ctx context.Context, name string) (*plan, *entry, error) {
	if err := k.checkIsTop(); err != nil {
		return nil, nil, err
	}
	p, unasked := k.readPlan(), []string(nil)
	if p.isFromBackup {
		p = k.awaitPeers(ctx, confirmTime)
		unasked = k.peers.findUnasked(p)
	}

	switch e := p.findEntry(name); {
	case e != nil:
		return p, e, k.admitOwner(ctx, e)
	case len(unasked) > 0:
		return p, nil, call.Errorf(call.NotFound, "the schedule %.60q is not in the backup, and nothing was "+
			"stopped; until the hold ends, it MAY RUN on these machines, which have not reported their schedules: "+
			"%.300s", name, fold(unasked))
	case p.Roster != nil:
		return p, nil, call.Errorf(call.NotFound, "unknown schedule %.60q; see: dominion schedule list; to stop one "+
			"that is approved but not set yet, reject its request; to list the requests: dominion approve --all", name)
	}
	return p, nil, errNoSchedule(name)
}

// SignedBy returns the schedules that end when an operator is revoked. It includes those that a lockout or an earlier
// attempt has ended, as long as a machine may run them.
func (k *Keeper) SignedBy(operator string, v enrol.Revocation) (names []string) {
	for _, e := range k.plan.Load().entries {
		key := pki.FingerprintOf(e.Signer.Leaf)
		stays := slices.ContainsFunc(v.OtherKeys, func(c enrol.Cert) bool { return c.Fingerprint == key })
		mayRun := e.isLive() || e.State == revoked && e.MayRun != ""
		if e.Operator() == operator && mayRun && !stays {
			names = append(names, e.Name)
		}
	}
	return names
}

// Halt ends the running steps of a removed operator, also those of schedules that have ended before.
func (k *Keeper) Halt(signer pki.Identity) {
	k.change(func(d *draft) {
		for _, e := range d.entries {
			e.Halted = e.Halted || e.Signer.Identity == signer
		}
	})
}

// Revoke ends schedules, whose certificate may be too old for the revocation list. It returns the folded machines that
// may still run each.
func (k *Keeper) Revoke(ctx context.Context, names []string) (mayRun map[string]string) {
	if len(names) == 0 {
		return nil
	}
	k.change(func(d *draft) {
		for _, name := range names {
			if e := d.findEntry(name); e != nil {
				d.endEntry(e, revoked, k.Actor())
			}
		}
	})

	awaitStored := k.saveStops()
	p := k.awaitPeers(ctx, confirmTime)
	if err := awaitStored(ctx); err != nil {
		k.Log.Error("the revocation of schedules could not be stored yet", "error", err)
	}

	mayRun = make(map[string]string)
	for _, name := range names {
		if machines := p.listMayRun(name); machines != "" {
			mayRun[name] = machines
		}
	}
	return mayRun
}
