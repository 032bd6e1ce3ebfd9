package scheduler

import (
	"context"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

// parentTime is how long a sub-overlord waits to hear what a rename would affect.
const parentTime = 10 * time.Second

// CheckRename refuses a rename that only a new signature can follow.
func (k *Keeper) CheckRename(ctx context.Context, old, renamed string) error {
	if effect := k.findRenameEffect(ctx, schedules.Rename{Old: old, New: renamed}); effect.Refusal != "" {
		return call.Errorf(call.Conflict, "%s", effect.Refusal)
	}
	return nil
}

// findRenameEffect asks the parent if it can, because a sub-overlord has only the schedules that its machines run now.
func (k *Keeper) findRenameEffect(ctx context.Context, r schedules.Rename) schedules.RenameEffect {
	if k.Parent != nil {
		ctx, stop := context.WithTimeout(ctx, parentTime)
		defer stop()

		var above schedules.RenameEffect
		if k.Parent.Agent.Ask(ctx, session.MethodSchedulesRename, r, &above) == nil {
			return above
		}
	}

	p := k.readPlan()
	effect := schedules.RenameEffect{Partial: k.Parent != nil && p.isInUse()}
	for _, e := range p.entries {
		if e.isLive() || e.awaitsSigner() {
			effect.Add(e.Opened, r)
		}
	}
	return effect
}

// answerRename answers session.schedules_rename.
func (k *Keeper) answerRename(ctx context.Context, s *session.Session, args []byte) (schedules.RenameEffect, error) {
	r, err := schedules.ParseRename(args)
	if err != nil {
		return schedules.RenameEffect{}, err
	}

	via := k.plan.Load().via[r.Old] // It is empty for a machine that has just joined.
	if s.Peer().Role != pki.Overlord || via != "" && via != s.Peer().Name {
		return schedules.RenameEffect{}, call.Errorf(call.Denied, "a sub-overlord may ask only about its own machines")
	}
	return k.findRenameEffect(ctx, r), nil
}

// PreviewRename implements ScheduleControlServiceHandler.
func (k *Keeper) PreviewRename(
	ctx context.Context, req *apipb.PreviewRenameRequest,
) (*apipb.PreviewRenameResponse, error) {
	r := schedules.Rename{Old: req.OldName, New: req.NewName}
	if !r.IsValid() {
		return nil, call.Errorf(call.Invalid, "a rename requires two valid machine names")
	}

	c := caller.From(ctx)
	asked := policy.Request{Who: c.Subject(), Calls: policy.CallsOf(session.OrderRename), Count: 1}
	if !c.Local && len(k.Access.Policy().CheckRename(asked, r.Old, r.New)) > 0 {
		return nil, call.Errorf(call.Denied, "operator %q needs the right to call %s on both names",
			c.Name, session.OrderRename)
	}

	e := k.findRenameEffect(ctx, r)
	return &apipb.PreviewRenameResponse{
		Gains: e.Gains, Loses: e.Loses, Outdates: e.Outdates, Refusal: e.Refusal, Partial: e.Partial,
	}, nil
}
