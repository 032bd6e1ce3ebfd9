package jobs

import (
	"context"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/work/job"
	"dominion/target"
)

// Probe implements job's wire.
func (r *Running) Probe(ctx context.Context, reach *fleetpb.Branch) map[string]probe.Report {
	return r.jm.routes.ProbeMachines(ctx, reach)
}

// Recheck implements HistoryServiceHandler.
func (jm *Manager) Recheck(
	ctx context.Context, r *apipb.RecheckRequest, out *connect.ServerStream[apipb.ResultGroup],
) error {
	j, err := jm.oneJob(ctx, r.Job)
	if err != nil {
		return err
	}
	stages, err := jm.Storage.Rollout(ctx, j.ID)
	if err != nil {
		return err
	}
	machines, err := target.Unfold(r.Machines)
	if err != nil || stages == nil || len(machines) == 0 {
		return call.Errorf(call.Invalid, "expected a rollout and some of its machines")
	}

	visible, _ := target.Unfold(j.Names) // A damaged list allows nothing.
	if view := jm.findView(ctx, j); view != nil {
		visible = view.machines
	}
	machines = nameset.Sort(machines)
	if others := nameset.Subtract(machines, nameset.Sort(visible)); len(others) > 0 {
		return call.Errorf(call.Invalid, "job %s does not have %s", j.ID, phrase.ReadableNames(others))
	}

	routes, err := j.Routes()
	if err != nil {
		return err
	}
	for _, res := range stages.Recheck(ctx, jm.routes.ProbeMachines, routes.Reach, machines) {
		g := job.Group{
			Folded: res.Machine, Count: 1, Status: res.Status(), Code: res.Code, Cause: res.Cause, Detail: res.Detail,
		}
		if err := out.Send(hideServices(ctx, groupPB(g))); err != nil {
			return err
		}
	}
	return nil
}

// listChecksPB returns Job.checks.
func listChecksPB(ctx context.Context, checks map[job.Finding][]string) (groups []*apipb.ResultGroup) {
	for finding, machines := range checks {
		g := job.Group{
			Folded: target.Fold(machines), Count: len(machines), Status: call.DidFail, Code: call.Failed,
			Cause: finding.Cause, Detail: finding.Detail,
		}
		groups = append(groups, hideServices(ctx, groupPB(g)))
	}
	slices.SortFunc(groups, func(a, b *apipb.ResultGroup) int { return strings.Compare(a.Names, b.Names) })
	return groups
}

// hideServices removes the names of services from the failure of a health check, unless the caller may read the
// inventory of all its machines.
func hideServices(ctx context.Context, g *apipb.ResultGroup) *apipb.ResultGroup {
	if call.Cause(g.Cause) != call.ServiceFailed {
		return g
	}

	machines, err := target.Unfold(g.Names)
	if _, hidden := caller.ViewOf(ctx).Split(policy.Facts, machines); len(hidden) > 0 || err != nil {
		g.Detail = errtext.RanBut + "then a service failed or kept being restarted; to see its name, you need the " +
			"right read: facts"
	}
	return g
}
