package scheduler

import (
	"cmp"
	"context"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/private"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

// SchedulePreview answers the previews of schedules.
type SchedulePreview struct{ Keeper *Keeper }

// PreviewSetSchedule implements PreviewServiceHandler.
func (sp SchedulePreview) PreviewSetSchedule(
	ctx context.Context, r *apipb.PreviewScheduleRequest,
) (*apipb.PreviewScheduleResponse, error) {
	k, c := sp.Keeper, caller.From(ctx)
	e, err := k.readDraft(c, r)
	if err != nil {
		return nil, err
	}

	// A person of the roster gets the approvals before the schedule comes here, and the client knows which.
	var loss error
	if v := k.Access.Roster.Load(); v != nil && (c.Local || !v.Has(c.Name)) {
		loss = k.checkReplacement(ctx, e)
	}

	p := k.readPlan()
	old := p.findEntry(e.Name)
	if err := k.admitVersion(ctx, p, e); err != nil {
		return nil, err
	}
	_, full := p.findRoom(old)
	if err := cmp.Or(full, loss); err != nil {
		return nil, err
	}
	return k.describeCurrent(ctx, p, old), nil
}

// readDraft is readRequest for a schedule that the caller has yet to sign.
func (k *Keeper) readDraft(c caller.Caller, r *apipb.PreviewScheduleRequest) (*entry, error) {
	if err := k.checkCanSet(); err != nil {
		return nil, err
	}
	unsigned := schedules.Signed{Body: r.Body, Salt: call.NewSalt(r.Private), Args: r.Args}
	doc, err := unsigned.OpenDraft(pki.Verified{Identity: c.Identity, Leaf: c.Cert})
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	e, plan, err := k.buildEntry(doc, unsigned)
	if err != nil {
		return nil, err
	}
	return e, cmp.Or(k.checkAddressAndTime(e), private.Error(unsigned.Salt, e.CheckSteps(plan)))
}

// PreviewStopSchedule implements PreviewServiceHandler.
func (sp SchedulePreview) PreviewStopSchedule(
	ctx context.Context, r *apipb.StopScheduleRequest,
) (*apipb.PreviewScheduleResponse, error) {
	p, e, err := sp.Keeper.findOwned(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	return sp.Keeper.describeCurrent(ctx, p, e), nil
}

// describeCurrent returns a version with its steps, so the caller must have passed admitOwner. e may be nil.
func (k *Keeper) describeCurrent(ctx context.Context, p *plan, e *entry) *apipb.PreviewScheduleResponse {
	if e == nil || e.State == stopped {
		return new(apipb.PreviewScheduleResponse)
	}

	current := k.describeForCaller(ctx, p, e)
	addSteps(ctx, current, e)
	return &apipb.PreviewScheduleResponse{Current: current, Stale: k.explainStale(p, e)}
}

// explainStale says why a version needs a new signature, or returns "". It does not wait for the next Tend.
func (k *Keeper) explainStale(p *plan, e *entry) string {
	_, isRevoked := k.Access.IsRevoked(e.Signer.Leaf)
	switch {
	case e.State != active && e.State != paused:
		return e.State
	case isRevoked:
		return revoked
	case !e.Restore.Equal(k.Storage.RestoredAt()):
		return restored
	case e.isBlocked:
		return schedules.Blocked
	case len(p.listRenamedOut(e)) > 0:
		return "no longer covers a machine that was renamed"
	case len(e.unable[recheck.ErrListed.Detail]) > 0:
		return "names an ephemeral machine that enrolled after it was signed"
	}
	return ""
}
