package nameset

import (
	"cmp"
	"strings"
)

// CompareNaturally orders names as people do: web2 comes before web10.
func CompareNaturally(a, b string) int {
	for x, y := a, b; ; {
		i, j := digitsAt(x), digitsAt(y)
		if c := strings.Compare(x[:i], y[:j]); c != 0 || x == "" || y == "" {
			return cmp.Or(c, cmp.Compare(len(x), len(y)), strings.Compare(a, b))
		}
		x, y = x[i:], y[j:]
		i, j = textAt(x), textAt(y)
		one, two := strings.TrimLeft(x[:i], "0"), strings.TrimLeft(y[:j], "0")
		if c := cmp.Or(cmp.Compare(len(one), len(two)), strings.Compare(one, two)); c != 0 {
			return c
		}
		x, y = x[i:], y[j:]
	}
}

func isDigit(c rune) bool { return '0' <= c && c <= '9' }

// digitsAt returns the index of the first digit, or len(s).
func digitsAt(s string) int {
	if i := strings.IndexFunc(s, isDigit); i >= 0 {
		return i
	}
	return len(s)
}

// textAt returns the index of the first non-digit, or len(s).
func textAt(s string) int {
	if i := strings.IndexFunc(s, func(c rune) bool { return !isDigit(c) }); i >= 0 {
		return i
	}
	return len(s)
}
