package targets

import (
	"slices"

	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

func foldDoubts(doubts where.Doubts) (out []session.MatchDoubt) {
	for d, machines := range doubts {
		folded := target.Fold(slices.Compact(slices.Sorted(slices.Values(machines))))
		out = append(out, session.MatchDoubt{Kind: d.Kind, Subject: d.Subject, Detail: d.Detail, Machines: folded})
	}
	return out
}

// unfoldDoubts reads a sub-overlord's doubts up to the first that is malformed, or has more machines than room.
func unfoldDoubts(in []session.MatchDoubt, room *int) where.Doubts {
	doubts := make(where.Doubts)
	for _, d := range in[:min(len(in), where.MaxDoubts)] {
		machines, err := target.Unfold(d.Machines)
		if err != nil || len(machines) > *room {
			break
		}
		*room -= len(machines)
		doubts[where.Doubt{Kind: d.Kind, Subject: d.Subject, Detail: d.Detail}] = machines
	}
	return doubts
}

// adviseOnCondition adds the doubts from below to this overlord's own, and describes them. A sub-overlord has
// examined all its machines, so only those of the routes count.
func (s *selector) adviseOnCondition(cond *where.Expr, routes []groupmembers.Route, here Verdicts) where.Advice {
	for _, r := range routes {
		for doubt, machines := range s.main.verdicts[r.Via].doubts {
			for _, name := range nameset.Of(machines...).Intersect(nameset.Of(r.Machines...)).List() {
				here.Doubts.Add(doubt, name)
			}
		}
	}

	seen := here.Packages
	if len(s.main.verdicts) > 0 {
		s.main.notePackages(here.Packages)
		seen = s.main.packages
		if !s.view.HasAll(policy.Facts) { // The packages are also those of machines outside the target.
			seen = nil
		}
	}
	return cond.Advise(here.Doubts, seen)
}
