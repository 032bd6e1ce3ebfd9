package agent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/turn"
	"dominion/internal/work/backlog"
)

// EnterFuncCall is turn.Table.Enter for a call on the Func face. A maintenance that begins while the call waits for a
// lock refuses it.
func (a *Agent) EnterFuncCall(ctx context.Context, c *turn.Call) context.Context {
	checkRights := c.MayGoOn
	c.MayGoOn = func() error { return cmp.Or(checkRights(), a.CheckMaintenance(a.now())) }
	return a.workers.turns.Enter(ctx, c)
}

// AwaitQueue lets a change on the Func face wait for the queued work that could undo it.
func (a *Agent) AwaitQueue(ctx context.Context, method string, args []any) error {
	p := &backlog.Place{Role: backlog.OnTime, Subjects: backlog.ListFuncSubjects(method, args), Due: time.Now()}
	for hasWaited := false; ; {
		v, older := a.workers.decideForFunc(p)
		switch {
		case v.WaitsFor == "" && hasWaited:
			return turn.FindCall(ctx).MayGoOn()
		case v.WaitsFor == "":
			return nil
		case v.NeedsRelations:
			p.Relations = backlog.FindRelations(ctx, p.Subjects, older, a.workers.resolve)
		case await.Sleep(ctx, turnLook) != nil:
			return turn.NewWaitError(v.WaitsFor, context.Cause(ctx))
		}
		hasWaited = true
	}
}

// decideForFunc is backlog.Decide for a call that is not in the pool.
func (c *workerPool) decideForFunc(p *backlog.Place) (_ backlog.Verdict, older []*backlog.Place) {
	c.mu.Lock()
	defer c.mu.Unlock()
	places, _ := c.listPlacesLocked()
	state := c.readStateLocked(places, time.Now())
	state.Older = slices.DeleteFunc(places, func(other *backlog.Place) bool {
		isNewer := other.Role == backlog.OnTime && other.Due.After(p.Due)
		return isNewer || !other.IsQueued
	})
	return backlog.Decide(p, state, time.Now()), state.Older
}
