package job

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/work/steps"
	"dominion/target"
)

// stopTime limits how long a rollout's results wait for the rollouts that it has stopped.
const stopTime = 5 * time.Second

// lacksCleanup reports whether a result of a rollout may leave its machines out of service.
func (p *Plan) lacksCleanup(g Group) bool {
	if g.Code == call.OK || p.Steps == nil || !p.takesTurns() {
		return false
	}
	outcomes := p.Steps.ReadOutcomes(p.Salt, g.Code, g.Output, g.Cut > 0)
	return slices.ContainsFunc(outcomes, func(o steps.Outcome) bool { return o.CleanupMissing })
}

// stopWaitingRollouts stops the rollouts that wait for this one, if any of its results lacks a cleanup. Call it before
// new groups are stored: that may close the job, and then a restarted overlord would let the others begin.
func (r *Run) stopWaitingRollouts(ctx context.Context, groups []Group) {
	for _, g := range groups {
		r.noteCleanup(g)
	}
	if !r.hasMissingCleanup() {
		return
	}

	waiting := r.shared.turns.listWaiting(r)
	for _, other := range waiting {
		other.stopBehind(r)
	}
	limit := time.Now().Add(stopTime)
	for _, other := range waiting {
		pause(ctx, time.Until(limit), other.done)
	}
}

func (r *Run) noteCleanup(g Group) {
	if r.Plan.lacksCleanup(g) {
		for _, machine := range g.Names {
			r.uncleaned.add(machine)
		}
	}
}

func (r *Run) hasMissingCleanup() bool { return await.Closed(r.uncleaned.first) }

// stopBehind skips the remaining machines, because a rollout ahead has left a cleanup missing.
func (r *Run) stopBehind(ahead *Run) {
	machines := truncate.Marked(target.Fold(ahead.uncleaned.list()), 200)
	r.mu.Lock()
	detail := fmt.Sprintf("%s: the cleanup of %s is missing on %s", r.whereLocked(), ahead.describe(), machines)
	r.mu.Unlock()
	r.leaveOut(call.Result{Code: call.Stopped, Detail: detail})
}
