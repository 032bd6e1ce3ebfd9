package scheduler

import (
	"cmp"
	"context"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
)

// PauseSchedule implements ScheduleControlServiceHandler. Like a stop, it takes effect even if the store fails.
func (k *Keeper) PauseSchedule(ctx context.Context, r *apipb.PauseScheduleRequest) (*apipb.Schedule, error) {
	seen, err := k.findControlled(ctx, r.Name)
	if err != nil {
		return nil, err
	}

	note := k.Storage.NewStopNote(unstoredstops.SchedulePause, caller.From(ctx).Actor(), r.Name)
	note.Reason = truncate.Line(mask.Text(r.Reason), call.MaxComment)
	return k.applyStop(ctx, note, seen)
}

// choosePause returns the pause that a version has after a command to pause it.
func (k *Keeper) choosePause(e *entry, c caller.Caller, note *unstoredstops.Note) pause {
	next := pause{By: c.Name, At: note.At, Reason: note.Reason}
	switch {
	case e.Pause == nil, k.plan.Load().isFromBackup: // A pause of the backup may have been lifted since.
	case note.Reason != "" && k.Access.Policy().FindApprovalsLine(c.Subject()) == 0: // A person's reason stays.
		next.At = e.Pause.At
	default:
		next = *e.Pause
	}
	return next
}

func (d *draft) pauseEntry(e *entry, next pause, actor, reason string) {
	e.Pause = &next
	e.pauses++
	e.moveTo(paused)
	d.addRecord(actor, "schedule.pause", e, reason)
}

// RedoPause pauses a schedule whose stop or pause a restore has lost, so that no new signature starts it unasked.
func (k *Keeper) RedoPause(ctx context.Context, name, reason string) error {
	k.change(func(d *draft) {
		if e := d.findEntry(name); e != nil && e.isLive() && e.Pause == nil {
			d.pauseEntry(e, pause{By: caller.Root, At: time.Now(), Reason: reason}, caller.From(ctx).Actor(), reason)
		}
	})
	return k.lockAndSave(store.Urgent(ctx))
}

// ResumeSchedule implements ScheduleControlServiceHandler. It takes effect only when it is on the audit log.
func (k *Keeper) ResumeSchedule(ctx context.Context, r *apipb.ResumeScheduleRequest) (*apipb.Schedule, error) {
	e, err := k.findControlled(ctx, r.Name)
	if err = cmp.Or(err, k.checkTakesNews()); err != nil {
		return nil, err
	}
	if err := k.resumeVersion(ctx, e); err != nil {
		return nil, err
	}
	return k.awaitSchedule(ctx, e.ID)
}

// resumeVersion lifts a pause, unless another stop has come since the caller saw the version.
func (k *Keeper) resumeVersion(ctx context.Context, seen *entry) error {
	if err := k.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.writing.Release(1)

	if err := k.admitResume(ctx, seen); err != nil {
		return err
	}

	return k.grant(ctx, func(d *draft) error {
		switch e := d.findEntry(seen.ID); {
		case e.pauses != seen.pauses, !e.isLive():
			return errJustChanged(e.Name)
		case e.State == paused:
			e.Pause = nil
			e.moveTo(active)
			e.setCursor(time.Now().Add(confirmTime))
			d.addRecord(caller.From(ctx).Actor(), "schedule.resume", e, "")
		case k.Storage.IsShared():
			d.addRecord(caller.From(ctx).Actor(), "schedule.resume", e, "it was not paused")
		}
		return nil
	})
}

// findControlled returns a schedule that the caller may pause.
func (k *Keeper) findControlled(ctx context.Context, name string) (*entry, error) {
	_, e, err := k.findOwned(ctx, name)
	if err != nil {
		return nil, err
	}
	if e.Name != name { // An id could be that of a replaced version.
		return nil, errNoSchedule(name)
	}
	if e.State == stopped {
		return nil, call.Errorf(call.NotFound, "the schedule %s was stopped, and its steps were deleted; see: "+
			"dominion schedule set", name)
	}
	return e, nil
}

func (k *Keeper) admitResume(ctx context.Context, seen *entry) error {
	if err := k.Access.AdmitResume(ctx, policy.Schedules.Name, "schedule/"+seen.Name); err != nil {
		return err
	}
	if err := k.reviewVersions(ctx); err != nil { // A restore or a revocation may have come since the last Tend.
		return err
	}

	p := k.readPlan()
	e := p.findEntry(seen.ID)
	switch {
	case e == nil:
		return errNoSchedule(seen.Name)
	case !e.isLive():
		return call.Errorf(call.Conflict, "the schedule %s is in the state %s, and must be signed again first; see: "+
			"dominion schedule show %[1]s", e.Name, e.State)
	case !e.lease.Covers(time.Now()):
		return call.Errorf(call.Conflict, "the lease of %s has expired%s", e.Name, p.describeRenewal(e, ""))
	case caller.From(ctx).Name == e.Operator(): // Each plan checks the signer's rights.
		return nil
	}

	// overlord.schedules alone must not start steps.
	return k.admitSteps(ctx, e, e.pausedOn)
}
