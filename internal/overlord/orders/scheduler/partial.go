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
	next.Rests = schedules.UniteRests(last.Rests, partial.Rests)
	next.Planned = schedules.UniteRests(last.Planned, partial.Planned)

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

func unite[T comparable](old, more []T) []T {
	all := slices.Clone(old)
	for _, one := range more {
		if !slices.Contains(old, one) {
			all = append(all, one)
		}
	}
	return all
}
