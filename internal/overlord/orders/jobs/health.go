package jobs

import (
	"context"
	"strings"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Probe implements job's wire.
func (r *Running) Probe(ctx context.Context, reach *fleetpb.Branch, withServices bool) map[string]probe.Report {
	return r.jm.routes.ProbeMachines(ctx, reach, withServices)
}

// hideServices removes the names of services from the failure of a health check, unless the caller may read the
// inventory of all its machines.
func hideServices(ctx context.Context, g *apipb.ResultGroup) *apipb.ResultGroup {
	isOfHealth := g.Code == uint32(call.Failed) && strings.HasPrefix(g.Detail, errtext.RanBut)
	if !isOfHealth || !strings.Contains(g.Detail, errtext.OfService) {
		return g
	}

	machines, err := target.Unfold(g.Names)
	if _, hidden := caller.ViewOf(ctx).Split(policy.Facts, machines); len(hidden) > 0 || err != nil {
		g.Detail = errtext.RanBut + "then a service failed or kept being restarted; to see its name, you need the " +
			"right read: facts"
	}
	return g
}
