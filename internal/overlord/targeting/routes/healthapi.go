package routes

import (
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/policy"
)

// recentRestart is how long a restart by systemd counts as trouble. A service that crashes in a loop need never fail.
const recentRestart = 10 * time.Minute

// HealthAPI serves dominion.v1.HealthService.
type HealthAPI struct{ *Router }

// ShowReadRights implements HealthServiceHandler.
func (HealthAPI) ShowReadRights(
	ctx context.Context, r *apipb.ShowReadRightsRequest,
) (*apipb.ShowReadRightsResponse, error) {
	view, name := caller.ViewOf(ctx), r.Machine
	return &apipb.ShowReadRightsResponse{
		Facts: view.Has(policy.Facts, name), Jobs: view.Has(policy.Jobs, name), AllJobs: view.HasAll(policy.Jobs),
	}, nil
}

// ProbeServices implements HealthServiceHandler.
func (a HealthAPI) ProbeServices(
	ctx context.Context, r *apipb.ProbeServicesRequest,
) (*apipb.ProbeServicesResponse, error) {
	name := r.Machine
	if !caller.ViewOf(ctx).Has(policy.Facts, name) {
		return nil, caller.ErrUnreadable(ctx, policy.Facts, name)
	}

	find := InventoryAPI(a).findOwn
	if r.Delegate {
		find = InventoryAPI(a).findInTree
	}
	found, err := find(ctx, &apipb.ResolveRequest{Target: name})
	if err != nil {
		return nil, err
	}

	report, err := a.probeFound(ctx, found, name)
	if err != nil {
		return nil, err
	}
	return describeServices(report), nil
}

// probeFound probes one machine through the overlord that has it.
func (a HealthAPI) probeFound(ctx context.Context, found holders, name string) (probe.Report, error) {
	reach := &fleetpb.Branch{Machines: name}
	if slices.Contains(found.own, name) {
		return a.ProbeMachines(ctx, reach)[name], nil
	}
	if slices.Contains(found.conflicts, name) {
		return probe.NewReport(probe.Silent, detailClash), nil
	}

	for at, names := range found.below {
		if !slices.Contains(names, name) {
			continue
		}
		if at.report == nil {
			return probe.NewReport(probe.Silent, at.problem), nil
		}
		for _, hop := range slices.Backward(at.path) {
			reach.Name = hop
			reach = &fleetpb.Branch{Below: []*fleetpb.Branch{reach}}
		}
		return a.ProbeMachines(ctx, reach)[name], nil
	}
	return probe.Report{}, call.Errorf(call.NotFound, "no machine is named %.300q", name)
}

func describeServices(report probe.Report) *apipb.ProbeServicesResponse {
	out := &apipb.ProbeServicesResponse{Checked: report.Outcome == probe.Checked, Reason: report.Why}
	for _, s := range report.ListUnits() {
		if s.IsFailed {
			out.Failed = append(out.Failed, s.Name)
		} else if s.WasRestartedWithin(recentRestart) {
			out.Restarted = append(out.Restarted, s.Name)
		}
	}
	slices.Sort(out.Failed)
	slices.Sort(out.Restarted)
	return out
}
