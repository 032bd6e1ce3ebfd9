package routes

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
)

// narrowSurvey drops the sub-overlords that the caller may not know.
func narrowSurvey(ctx context.Context, s *survey) {
	isVisible := targets.FindVisible(ctx, s.ix)
	s.subs = slices.DeleteFunc(s.subs, func(sub *station) bool {
		return slices.ContainsFunc(sub.path, func(hop string) bool { return !isVisible(hop) })
	})
}

// seesAll reports whether the caller's view has every machine that a target may match, apart from the names that it
// spells. It judges whole groups and no globs, so that a caller cannot search for hidden names with it.
func (a TreeAPI) seesAll(ctx context.Context, text string) (bool, error) {
	view := caller.ViewOf(ctx)
	e, err := targets.ParseTarget(text, "")
	switch {
	case err != nil:
		return false, err
	case view.HasAll(policy.Names):
		return true, nil
	case e.HasOpenGlob():
		return false, nil
	case !e.UsesGroups():
		return true, nil
	}

	unlimited := caller.With(ctx, caller.Caller{})
	groups := &apipb.ResolveRequest{Target: "@" + strings.Join(e.Groups(), ",@")}
	_, all, err := a.selectInTree(unlimited, groups, surveyOptions{wait: listWait, total: listTotal})
	if err != nil {
		return false, err
	}
	_, hidden := view.Split(policy.Names, nameset.Sort(slices.Concat(all.Names, all.Undecided, all.Conflicts)))
	return len(hidden) == 0 && len(all.Silent) == 0, nil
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
