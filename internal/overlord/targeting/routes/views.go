package routes

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/trust/policy"
)

// narrowSurvey drops the sub-overlords that the caller may not know.
func narrowSurvey(ctx context.Context, s *survey) {
	isVisible := targets.FindVisible(ctx, s.ix)
	s.subs = slices.DeleteFunc(s.subs, func(sub *station) bool {
		return slices.ContainsFunc(sub.path, func(hop string) bool { return !isVisible(hop) })
	})
}

// narrowSummary counts again, within the caller's view. The summary has the overlords in the order of s.subs.
func narrowSummary(ctx context.Context, s *survey, out *apipb.TreeSummary) {
	view := caller.ViewOf(ctx)
	if view.HasAll(policy.Names) {
		return
	}
	out.Notices, out.Below = nil, 0
	out.Unconfirmed, _ = view.SelectFolded(policy.Names, out.Unconfirmed)
	out.Conflicts, _ = view.SelectFolded(policy.Names, out.Conflicts)
	for i, sub := range s.subs {
		var names []string
		for _, n := range sub.node.Below {
			names = append(names, n.Name)
		}
		names = view.Select(policy.Names, names)
		o := out.Overlords[i]
		o.Machines, o.Connected = uint64(len(names)), 0
		out.Below += o.Machines
		for _, name := range names {
			if m := sub.report.find(name); m != nil && m.Alive {
				o.Connected++
			}
		}
	}
}
