package former

import (
	"context"
	"slices"

	"dominion/internal/overlord/judge"
)

// checkReplacement refuses a schedule that the roster would stop on machines that run its present version.
func (k *Keeper) checkReplacement(ctx context.Context, e *entry) error {
	x, isRunning := k.findReplacement(e)
	if !isRunning {
		return nil
	}
	return k.judge.CheckReplacement(ctx, x, "the schedule "+e.Name,
		"a person of the roster who has the right can make this change; "+
			"to remove the schedule: dominion schedule remove "+e.Name)
}

func (k *Keeper) findReplacement(e *entry) (x judge.Replacement, isRunning bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.planLocked()
	old := k.findLocked(e.Name)
	if old == nil || old.State != active && old.State != paused || old.work == nil {
		return x, false
	}
	next := &judge.Work{
		Kind: judge.Schedule, Operator: e.Operator(), Claim: e.Claim, Rights: k.listCalls(e),
		Count: len(e.Among(k.judged)),
	}
	return judge.Replacement{
		Old: old.work, New: next, Machines: e.Among(slices.Concat(old.allowed, old.pausedOn)),
		ListProtected: k.ListProtected,
	}, true
}
