package scheduler

import (
	"slices"

	"dominion/internal/work/schedules"
)

// applyPartial returns the parent's last offer without what a partial one takes away.
func applyPartial(last, partial schedules.Offer) schedules.Offer {
	next := last
	next.Now, next.Grants = partial.Now, nil
	next.Finish = unite(last.Finish, partial.Finish)
	next.Cancel = unite(last.Cancel, partial.Cancel)
	next.Halt = unite(last.Halt, partial.Halt)
	next.Stops = unite(last.Stops, partial.Stops)
	next.Used = unite(last.Used, partial.Used)

	next.Rests = slices.Clone(last.Rests)
	for _, r := range partial.Rests {
		if !hasRest(last, r) {
			next.Rests = append(next.Rests, r)
		}
	}

	forAll := partial
	forAll.Stops = slices.DeleteFunc(slices.Clone(partial.Stops), func(s schedules.Stop) bool { return s.Machines != "" })
	for _, g := range last.Grants {
		for _, s := range partial.Stops {
			if s.ID == g.ID {
				g.Denied = fold(append(unfold(g.Denied), unfold(s.Machines)...))
			}
		}
		if !forAll.Withdraws(g.ID) {
			next.Grants = append(next.Grants, g)
		}
	}
	return next
}

func hasRest(offer schedules.Offer, r schedules.Rest) bool {
	return slices.ContainsFunc(offer.Rests, func(other schedules.Rest) bool {
		return other.Machines == r.Machines && other.Until.Equal(r.Until)
	})
}

func unite[T comparable](old, more []T) []T {
	all := slices.Clone(old)
	for _, one := range more {
		if !slices.Contains(old, one) {
			all = append(all, one)
		}
	}
	return all
}
