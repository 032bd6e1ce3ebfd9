package job

import (
	"context"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/probe"
)

// A ProbeFunc is the method of a prober.
type ProbeFunc func(ctx context.Context, reach *fleetpb.Branch) map[string]probe.Report

// Recheck makes the health check of a closed rollout again on some sorted machines, and returns those that fail it.
// reach has the job's routes, and may be nil.
func (ro *Rollout) Recheck(
	ctx context.Context, probeAll ProbeFunc, reach *fleetpb.Branch, machines []string,
) (failures []call.Result) {
	routes := Plan{Scope: new(Scope)}
	routes.Reach = reach
	reports := probeAll(ctx, routes.findReach(machines))

	for _, machine := range machines {
		before, after, wait := ro.Health.findBefore(machine), reports[machine], ro.Rules.HealthyFor
		if wait == 0 {
			after = after.OmitIncidental(before)
			wait = crashTime
		}
		v := probe.JudgeOnce(before, after, wait)
		if v.Failure != "" {
			failures = append(failures, applyVerdict(call.Result{Machine: machine}, v))
		}
	}
	return failures
}
