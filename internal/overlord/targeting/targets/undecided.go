package targets

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"dominion/internal/machine/where"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// Undecided has, for each live group, the machines that may be members although this overlord cannot tell.
type Undecided map[string][]string

// Advise names the machines for which an expression would have another result if they were members. matched is its
// result in env.
func (u Undecided) Advise(e *target.Expr, env target.Env, matched []string) (advice where.Advice) {
	for _, group := range slices.Sorted(maps.Keys(u)) {
		if len(u[group]) == 0 {
			continue
		}
		wider := env
		wider.Group = func(name string) ([]string, bool) {
			members, exists := env.Group(name)
			if name == group {
				members = slices.Concat(members, u[group])
			}
			return members, exists
		}
		other, _ := e.Resolve(wider) // It was resolved with the same groups.

		why := fmt.Sprintf("this overlord does not have the facts or package lists needed to evaluate the condition "+
			"of @%s", group)
		if kept := nameset.Subtract(matched, other.Names); len(kept) > 0 {
			advice.Mistakes = append(advice.Mistakes, fmt.Sprintf("%s, so the group does not exclude %s; "+
				"exclude by name instead, or by the opposite condition in --where", why, phrase.ReadableNames(kept)))
		}
		if missed := nameset.Subtract(other.Names, matched); len(missed) > 0 {
			advice.Hints = append(advice.Hints, fmt.Sprintf("left out, because %s: %s", why, phrase.ReadableNames(missed)))
		}
	}
	return advice
}

// listUnsureByGroups returns the sorted machines for which a condition depends on a membership that is not known.
func (s *selector) listUnsureByGroups(
	ctx context.Context, cond *where.Expr, members map[string][]string, machines nameset.Set,
) (unsure []string, _ error) {
	read, _ := GroupRefs(cond) // findGroupsOf has read them.
	if _, readsAll := cond.Groups(); readsAll {
		all := s.listAllGroups()
		if err := s.findDefinitions(ctx, all); err != nil {
			return nil, err
		}
		for _, name := range all {
			read[name] = name
		}
	}

	for text, name := range read {
		undecided := nameset.Of(s.undecided[name]...).Intersect(machines).List()
		if len(undecided) == 0 {
			continue
		}
		outside, err := s.tr.Judge(ctx, cond, undecided, members, nil)
		if err != nil {
			return nil, err
		}

		wider := maps.Clone(members)
		wider[text] = undecided
		inside, err := s.tr.Judge(ctx, cond, undecided, wider, nil)
		if err != nil {
			return nil, err
		}
		unsure = slices.Concat(unsure, diffNames(outside.Fit, inside.Fit), outside.Unjudged, inside.Unjudged)
	}
	return nameset.Sort(unsure), nil
}
