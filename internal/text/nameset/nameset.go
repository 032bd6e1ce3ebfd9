// Package nameset treats sorted lists of names as sets.
package nameset

import (
	"maps"
	"slices"
)

// Sort makes a set of names, in place: it sorts them and drops repeats.
func Sort(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// Contains reports whether a set has a name.
func Contains(set []string, name string) bool {
	_, found := slices.BinarySearch(set, name)
	return found
}

// Intersect returns the names that are in a set, in their order, or nil.
func Intersect(names, set []string) (both []string) {
	for _, name := range names {
		if Contains(set, name) {
			both = append(both, name)
		}
	}
	return both
}

// Subtract returns a new list of the names that a set lacks, in their order, or nil.
func Subtract(names, set []string) (rest []string) {
	for _, name := range names {
		if !Contains(set, name) {
			rest = append(rest, name)
		}
	}
	return rest
}

// Invert returns the sorted groups of each member.
func Invert(members map[string][]string) map[string][]string {
	out := make(map[string][]string)
	for _, group := range slices.Sorted(maps.Keys(members)) {
		for _, name := range members[group] {
			out[name] = append(out[name], group)
		}
	}
	return out
}
