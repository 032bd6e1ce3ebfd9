// Package guardian is the part of an agent that keeps the records of guarded changes, and finishes those that an
// earlier process has left open.
package guardian

import (
	"context"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/minion/identity"
	"dominion/internal/minion/rules"
	"dominion/internal/modules/guarded"
	"dominion/internal/sys/await"
	"dominion/internal/sys/statefile"
	"dominion/internal/sys/turn"
	"dominion/internal/text/truncate"
)

// eventCleanup is open while the old files of a failed undo are kept.
const eventCleanup = rules.OwnPrefix + "cleanup-files"

// reviewEvery is the interval at which the agent notices that an administrator has removed those files.
const reviewEvery = time.Minute

// Part declares the part.
func Part() agent.Part {
	return agent.Part{Files: []statefile.Entry{guarded.Dir.Entry}, Open: open}
}

type guardian struct {
	agent  *agent.Agent
	keeper *guarded.Keeper
}

func open(a *agent.Agent) (agent.Hooks, error) {
	g := &guardian{agent: a}
	g.keeper = guarded.Open(guarded.Options{
		State: a.Dir().Root(), Log: a.Log(), Connect: agent.Find[identity.Keeper](a).CheckReach, Report: g.report,
	})
	return agent.Hooks{
		Run:         g.run,
		BeginChange: g.awaitRecovery,
		WithCall:    func(ctx context.Context) context.Context { return guarded.WithKeeper(ctx, g.keeper) },
		Finished:    g.keeper.Forget,
	}, nil
}

func (g *guardian) run(ctx, work context.Context) {
	context.AfterFunc(ctx, g.keeper.Stop)
	for _, job := range g.keeper.Recover(work) {
		g.agent.FinishResumed(work, job)
	}
	for await.Sleep(ctx, reviewEvery) == nil {
		g.keeper.Review()
	}
}

// awaitRecovery lets terminals pass, since an administrator may want to see why it takes long.
func (g *guardian) awaitRecovery(ctx context.Context, _ *agent.Work) (end func()) {
	if c := turn.FindCall(ctx); !c.IsUrgent && !c.IsRead {
		select {
		case <-g.keeper.Recovered():
		case <-ctx.Done():
		}
	}
	return func() {}
}

func (g *guardian) report(problem string) {
	if problem == "" {
		events.Report(g.agent, eventCleanup, event.OK, "no cleanup of a guarded change is missing")
		return
	}
	events.Report(g.agent, eventCleanup, event.Critical, truncate.Line("cleanup is missing: "+problem, event.MaxText))
}
