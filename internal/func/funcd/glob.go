package funcd

import "strings"

// Match reports whether s matches a pattern of Func's access lists and groups.
func Match(pattern, s string) bool { return match(pattern, s) }

// match is Python's fnmatch, for which Func's access lists are written. * matches any text, including dots
// and slashes, ? one character, and [seq] and [!seq] one of a set, with ranges. There is no escape, and an
// unclosed [ is literal. It compares bytes, in at most len(pattern)*len(s) steps.
func match(pattern, s string) bool {
	star, from := -1, 0 // the last * in pattern, and the position in s at which the rest was tried
	p, i := 0, 0
	for i < len(s) {
		if p < len(pattern) && pattern[p] == '*' {
			star, from = p, i
			p++
			continue
		}
		if n, ok := one(pattern[p:], s[i]); ok {
			p += n
			i++
			continue
		}
		if star < 0 {
			return false
		}
		from++
		p, i = star+1, from
	}
	return strings.Trim(pattern[p:], "*") == ""
}

// one matches a byte against the first element of a pattern, and returns that element's length.
func one(pattern string, c byte) (length int, ok bool) {
	if pattern == "" {
		return 0, false
	}
	switch pattern[0] {
	case '?':
		return 1, true
	case '[':
		set, not, n := class(pattern)
		if n > 0 {
			return n, holds(set, c) != not
		}
	}
	return 1, pattern[0] == c
}

// class parses a leading [seq]. The length is zero if there is none.
func class(pattern string) (set string, not bool, length int) {
	from := 1
	if from < len(pattern) && pattern[from] == '!' {
		not = true
		from++
	}
	first := from
	if first < len(pattern) && pattern[first] == ']' { // a leading ] belongs to the set
		first++
	}
	if first > len(pattern) {
		return "", false, 0
	}
	end := strings.IndexByte(pattern[first:], ']')
	if end < 0 {
		return "", false, 0
	}
	return pattern[from : first+end], not, first + end + 1
}

// holds reports whether c is one of a set such as a-z09.
func holds(set string, c byte) bool {
	for i := 0; i < len(set); i++ {
		if i+2 < len(set) && set[i+1] == '-' {
			if set[i] <= c && c <= set[i+2] {
				return true
			}
			i += 2
			continue
		}
		if set[i] == c {
			return true
		}
	}
	return false
}
