package target

import (
	"slices"
	"sort"
)

// Seek finds name in sorted with an exponential search from position at, so lookups in ascending order
// take few steps each. It returns the position or insertion point, and whether name is there.
func Seek(sorted []string, name string, at int) (int, bool) {
	if at >= len(sorted) || sorted[at] > name {
		return slices.BinarySearch(sorted, name)
	}
	step := 1
	for at+step < len(sorted) && sorted[at+step] <= name {
		at += step
		step *= 2
	}
	end := min(at+step, len(sorted))
	i := at + sort.SearchStrings(sorted[at:end], name)
	return i, i < len(sorted) && sorted[i] == name
}
