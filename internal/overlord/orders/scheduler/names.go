package scheduler

import (
	"slices"

	"dominion/target"
)

// unfold returns sorted names, and none for a text that a peer has garbled.
func unfold(folded string) []string {
	names, _ := target.Unfold(folded)
	slices.Sort(names)
	return names
}

func fold(names []string) string {
	return target.Fold(slices.Compact(slices.Sorted(slices.Values(names))))
}

func filter(names []string, keep func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !keep(name) })
}
