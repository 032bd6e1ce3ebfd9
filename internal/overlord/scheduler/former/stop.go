package former

import (
	"context"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/caller"
)

// StopSchedule implements ScheduleServiceHandler.
func (k *Keeper) StopSchedule(
	ctx context.Context, r *connect.Request[apipb.StopScheduleRequest],
) (*connect.Response[apipb.Schedule], error) {
	if err := k.checkIsTop(); err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	e, err := k.findToWithdrawLocked(ctx, r.Msg.Name)
	if err != nil {
		return nil, err
	}
	if err := k.admitOwner(ctx, e); err != nil {
		return nil, err
	}
	if k.Storage.Held() { // A version from after the backup may have any target.
		e.Machines = fold(append(unfold(e.Machines), k.findUnaskedLocked()...))
	}
	err = k.endLocked(ctx, e, stopped, caller.From(ctx).Actor())
	if k.awaitPeersLocked(ctx, confirmTime); err != nil {
		return nil, call.Errorf(call.Unavailable, "%s is stopped, but only until the overlord restarts: %s; "+
			"repeat the command when that is fixed", e.Name, call.DetailOf(err))
	}
	return connect.NewResponse(k.describeForCallerLocked(ctx, e)), nil
}

// findToWithdrawLocked returns the schedule that is to be stopped or paused. During a hold it first lets the machines
// return theirs, and unlocks meanwhile.
func (k *Keeper) findToWithdrawLocked(ctx context.Context, name string) (*entry, error) {
	var unasked []string
	if k.Storage.Held() {
		k.awaitPeersLocked(ctx, confirmTime)
		unasked = k.findUnaskedLocked()
	}

	switch e := k.findLocked(name); {
	case e != nil:
		return e, nil
	case len(unasked) > 0:
		return nil, call.Errorf(call.NotFound, "there is no schedule %.60q in the backup, and nothing was stopped; it MAY "+
			"RUN until the hold ends on machines that are offline or too old to tell: %.300s", name, fold(unasked))
	case k.Access.Roster.Load() != nil:
		return nil, call.Errorf(call.NotFound, "there is no schedule %.60q; see: dominion schedule list; to stop one that "+
			"is approved but not set yet, reject its request, which this lists: dominion approve --all", name)
	}
	return nil, errNoSchedule(name)
}
