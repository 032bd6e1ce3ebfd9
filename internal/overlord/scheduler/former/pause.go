package former

import (
	"cmp"
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/store"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
)

// PauseSchedule implements ScheduleControlServiceHandler. Like a stop, it takes effect even if the store fails.
func (k *Keeper) PauseSchedule(
	ctx context.Context, r *connect.Request[apipb.PauseScheduleRequest],
) (*connect.Response[apipb.Schedule], error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e, err := k.findControlledLocked(ctx, r.Msg.Name)
	if err != nil {
		return nil, err
	}

	reason := truncate.Line(mask.Text(r.Msg.Reason), call.MaxComment)
	next := pause{By: caller.From(ctx).Name, At: time.Now(), Reason: reason}
	switch {
	case k.Storage.Held(): // A pause of the backup may have been lifted since, and a newer version may have any target.
		e.Pause, e.Machines = &next, fold(append(unfold(e.Machines), k.findUnaskedLocked()...))
	case e.Pause == nil:
		e.Pause = &next
	case reason != "" && k.Access.Policy().FindApprovalsLine(caller.From(ctx).Subject()) == 0: // A person's reason stays.
		next.At = e.Pause.At
		e.Pause = &next
	}
	if e.isLive() {
		e.State = paused
	}
	e.dirty = true
	k.replanLocked()

	err = k.storeControl(store.Urgent(ctx), e, "schedule.pause", reason)
	k.awaitPeersLocked(ctx, confirmTime)
	if err != nil {
		return nil, call.Errorf(call.Unavailable, "%s is paused, but only until the overlord restarts: %s; "+
			"repeat the command when that is fixed", e.Name, call.DetailOf(err))
	}
	return connect.NewResponse(k.describeForCallerLocked(ctx, e)), nil
}

// ResumeSchedule implements ScheduleControlServiceHandler. It takes effect only when it is on the audit log.
func (k *Keeper) ResumeSchedule(
	ctx context.Context, r *connect.Request[apipb.ResumeScheduleRequest],
) (*connect.Response[apipb.Schedule], error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e, err := k.findControlledLocked(ctx, r.Msg.Name)
	if err = cmp.Or(err, k.Storage.CheckNotHeld()); err != nil {
		return nil, err
	}
	if err := k.admitResumeLocked(ctx, e); err != nil {
		return nil, err
	}

	if e.State == paused {
		next := *e
		next.State, next.Pause, next.Cursor = active, nil, time.Now().Add(confirmTime)
		if err := k.storeControl(ctx, &next, "schedule.resume", ""); err != nil {
			return nil, err
		}
		e.state = next.state
		k.replanLocked()
	}
	k.awaitPeersLocked(ctx, confirmTime)
	return connect.NewResponse(k.describeForCallerLocked(ctx, e)), nil
}

// RedoPause pauses a schedule whose stop or pause a restore has lost, so that no new signature starts it unasked.
func (k *Keeper) RedoPause(ctx context.Context, name, reason string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.findLocked(name)
	if e == nil || !e.isLive() || e.Pause != nil {
		return nil
	}

	e.State, e.Pause, e.dirty = paused, &pause{By: caller.Root, At: time.Now(), Reason: reason}, true
	k.replanLocked()
	return k.storeControl(store.Urgent(ctx), e, "schedule.pause", reason)
}

// findControlledLocked returns a schedule that the caller may pause.
func (k *Keeper) findControlledLocked(ctx context.Context, name string) (*entry, error) {
	if err := k.checkIsTop(); err != nil {
		return nil, err
	}
	e, err := k.findToWithdrawLocked(ctx, name)
	if err != nil {
		return nil, err
	}
	if e.Name != name { // An id could be that of a replaced version.
		return nil, errNoSchedule(name)
	}
	if err := k.admitOwner(ctx, e); err != nil {
		return nil, err
	}
	if e.State == stopped {
		return nil, call.Errorf(call.NotFound, "%s was stopped, and its steps are gone; see: dominion schedule set", name)
	}
	return e, nil
}

func (k *Keeper) admitResumeLocked(ctx context.Context, e *entry) error {
	if err := k.Access.AdmitResume(ctx, policy.Schedules.Name, "schedule/"+e.Name); err != nil {
		return err
	}
	if err := k.reviewLocked(ctx); err != nil { // A restore or a revocation may have come since the last Tend.
		return err
	}

	switch {
	case !e.isLive():
		return call.Errorf(call.Conflict, "%s has the state %s, and needs a new signature first; "+
			"see: dominion schedule show %[1]s", e.Name, e.State)
	case !e.lease.Covers(time.Now()):
		return call.Errorf(call.Conflict, "the lease of %s has expired%s", e.Name, k.describeRenewal(e, ""))
	case caller.From(ctx).Name == e.Operator(): // Each plan checks the signer's rights.
		return nil
	}

	// overlord.schedules alone must not start steps.
	k.planLocked()
	return k.admitSteps(ctx, e, e.pausedOn)
}

// storeControl stores a schedule's state together with the caller's audit record.
func (k *Keeper) storeControl(ctx context.Context, e *entry, action, detail string) error {
	ctx, row := context.WithoutCancel(ctx), e.row() // Memory must learn the outcome.
	record := &auditpb.Record{
		Actor: caller.From(ctx).Actor(), Action: action, Subject: "schedule/" + e.Name, Detail: detail,
	}
	return k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(record)
		return errors.Join(err, tx.PutSchedule(ctx, row))
	})
}
