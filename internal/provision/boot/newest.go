package boot

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"dominion/internal/machine/inventory"
)

// PickNewest returns the newest of some kernel versions, or "" if there are none. It takes a debug kernel only if all
// are. Of the flavours of one version, it takes the plain one rather than cloud or rt.
func PickNewest(versions []string) string {
	if regular := slices.DeleteFunc(slices.Clone(versions), isDebug); len(regular) > 0 {
		versions = regular
	}
	if len(versions) == 0 {
		return ""
	}

	return slices.MaxFunc(versions, func(a, b string) int {
		numbersA, wordsA := splitVersion(a)
		numbersB, wordsB := splitVersion(b)
		return cmp.Or(inventory.RPM.Compare(numbersA, numbersB), wordsB-wordsA, inventory.RPM.Compare(a, b))
	})
}

func isDebug(version string) bool {
	return strings.Contains(version, "debug") || strings.Contains(version, "dbg")
}

// splitVersion returns the numbers with which a version begins, and counts its words. For 6.1.0-40-cloud-amd64, these
// are 6.1.0.40 and 2.
func splitVersion(version string) (numbers string, words int) {
	for _, part := range strings.FieldsFunc(version, func(r rune) bool { return strings.ContainsRune(".-+", r) }) {
		switch {
		case strings.ContainsFunc(part, unicode.IsLetter):
			words++
		case words == 0:
			numbers += part + "."
		}
	}
	return strings.TrimSuffix(numbers, "."), words
}
