package event

import (
	"slices"
	"strings"
)

// IsReworded reports whether the texts of two versions of the program may describe the same problem. Their sentences
// may differ, but their values must not.
func IsReworded(a, b string) bool {
	valuesOfA, isACut := listValues(a)
	valuesOfB, isBCut := listValues(b)
	keepsAll := isBCut || containsAll(valuesOfB, valuesOfA)
	addsNone := isACut || containsAll(valuesOfA, valuesOfB)
	return keepsAll && addsNone
}

// listValues returns the words with a digit or a slash: numbers, paths and most names of machines. It omits the last
// word of a text that was cut.
func listValues(text string) (values []string, isCut bool) {
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(` "'(),;:`, r) })
	isCut = strings.HasSuffix(text, "…")
	if isCut {
		words = words[:len(words)-1]
	}
	for _, word := range words {
		if strings.ContainsAny(word, "/0123456789") {
			values = append(values, strings.TrimSuffix(word, "."))
		}
	}
	return values, isCut
}

func containsAll(all, some []string) bool {
	return !slices.ContainsFunc(some, func(value string) bool { return !slices.Contains(all, value) })
}
