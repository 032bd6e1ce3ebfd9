package scheduler

import (
	"context"
	"slices"
	"time"

	"dominion/internal/overlord/permissions/recheck"
)

// admitApproval keeps an approval from before a removal from bringing a schedule back. old may be nil.
func (k *Keeper) admitApproval(e, old *entry) error {
	return k.AllParts.Roster().AdmitSchedule(e.Claim.Evidence, e.From, findRemoval(old))
}

// FindRemoval returns when a schedule was removed. The time is zero if it is unknown or was set again.
func (k *Keeper) FindRemoval(name string) time.Time {
	return findRemoval(k.readPlan().findEntry(name))
}

func findRemoval(e *entry) time.Time {
	if e == nil || e.State != stopped {
		return time.Time{}
	}
	return e.Since
}

// IsSetWith reports whether some version of a schedule has the evidence of a request, even one that is being stored.
func (k *Keeper) IsSetWith(request string) bool {
	hasIt := func(e *entry) bool { return e != nil && e.Claim.Evidence != nil && e.Claim.ID() == request }
	return hasIt(k.arriving.Load()) || slices.ContainsFunc(k.plan.Load().entries, hasIt)
}

// checkReplacement refuses a schedule that the roster would stop on machines that run its present version.
func (k *Keeper) checkReplacement(ctx context.Context, e *entry) error {
	p := k.readPlan()
	old := p.findEntry(e.Name)
	if old == nil || old.State != active && old.State != paused {
		return nil
	}

	next := &recheck.Work{
		Kind: recheck.Schedule, Operator: e.Operator(), Claim: e.Claim, Rights: e.listCalls(), Count: len(e.Among(p.judged)),
	}
	x := recheck.Replacement{
		Old: old.work, New: next, Machines: e.Among(slices.Concat(old.allowed, old.pausedOn)),
		ListProtected: k.AllParts.Roster().ListProtected,
	}
	return k.judge.CheckReplacement(ctx, x, "the schedule "+e.Name,
		"this change must be made by a person in the roster who has the right to do so; "+
			"to remove the schedule: dominion schedule remove "+e.Name)
}
