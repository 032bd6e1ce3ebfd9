package cleanups

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// Running is a list of steps that machines may have begun.
type Running struct {
	Job      call.JobID
	Schedule string // Schedule is empty for an order.
	Operator string
	Claim    roster.Claim
	// Peers has the machines without a result, each with the sub-overlord that leads to it, or else with itself.
	Peers map[string]string

	HasCleanup bool
	Yields     bool // Yields reports whether a maintenance stops it.
}

// ListRunningSteps implements CleanupServiceHandler.
func (a API) ListRunningSteps(
	ctx context.Context, req *apipb.ListRunningStepsRequest,
) (*apipb.ListRunningStepsResponse, error) {
	maintained, err := target.Unfold(req.Maintained)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "maintained: %v", err)
	}
	slices.Sort(maintained)

	var found []*apipb.RunningSteps
	for _, list := range a.sources {
		for _, r := range list() {
			machines := caller.ViewOf(ctx).Select(policy.Facts, r.selectMachines(req, maintained))
			if len(machines) > 0 {
				found = append(found, &apipb.RunningSteps{
					Job: r.Job.String(), Schedule: r.Schedule, Machines: target.Fold(machines), HasCleanup: r.HasCleanup,
				})
			}
		}
	}
	slices.SortFunc(found, func(a, b *apipb.RunningSteps) int { return cmp.Compare(a.Job, b.Job) })
	return &apipb.ListRunningStepsResponse{Running: found}, nil
}

// selectMachines returns the sorted machines that a request asks for.
func (r Running) selectMachines(ask *apipb.ListRunningStepsRequest, maintained []string) (machines []string) {
	e := r.Claim.Evidence
	switch {
	case ask.Operator != "" && ask.Operator != r.Operator:
		return nil
	case ask.Right != "" && (e == nil || e.Right == nil || !strings.HasPrefix(e.Right.ID(), ask.Right)):
		return nil
	}

	for machine, peer := range r.Peers {
		isBehind := ask.Peer == "" || ask.Peer == peer || ask.Peer == machine
		if isBehind && (len(maintained) == 0 || r.Yields && nameset.Contains(maintained, machine)) {
			machines = append(machines, machine)
		}
	}
	slices.Sort(machines)
	return machines
}
