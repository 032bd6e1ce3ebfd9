package filepattern

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// MaxExcludes limits the patterns of one list.
const MaxExcludes = 1000

// Excludes is a list of patterns with the meaning of rsync's --exclude. The zero value matches nothing.
type Excludes []exclude

type exclude struct {
	expression *regexp.Regexp
	onlyDirs   bool // onlyDirs is set by a final slash.
	onlyName   bool // onlyName says that the last name of a path decides.
	fromSlash  bool // fromSlash lets a leading **/ match no directory at all.
	withDir    bool // withDir lets a final /*** match the directory itself.
}

// ParseExcludes compiles patterns. The error wraps ErrPattern.
func ParseExcludes(patterns []string) (Excludes, error) {
	if len(patterns) > MaxExcludes {
		return nil, fmt.Errorf("%w: too many patterns (the limit is %d)", ErrPattern, MaxExcludes)
	}
	var list Excludes
	for _, pattern := range patterns {
		e, err := parseExclude(pattern)
		if err != nil {
			return nil, wrap(pattern, err)
		}
		list = append(list, e)
	}
	return list, nil
}

func parseExclude(pattern string) (e exclude, err error) {
	if pattern == "!" || strings.HasPrefix(pattern, "+ ") || strings.HasPrefix(pattern, "- ") {
		return e, errors.New("rsync's filter rules are not supported; specify only the pattern")
	}
	pattern, e.onlyDirs = strings.CutSuffix(pattern, "/")
	e.onlyName = !strings.Contains(pattern, "/") && !strings.Contains(pattern, "**")
	e.fromSlash, e.withDir = strings.HasPrefix(pattern, "**"), strings.HasSuffix(pattern, "***")
	pattern, isAnchored := strings.CutPrefix(pattern, "/")
	if err := checkNames(pattern); err != nil {
		return e, err
	}

	text := regexp.QuoteMeta(widenBytes(pattern)) // Without a wildcard, a backslash is an ordinary character.
	if hasWildcards(pattern) {
		if text, err = translate(widenBytes(pattern)); err != nil {
			return e, err
		}
	}
	start := "(?:^|/)"
	if isAnchored || e.onlyName || e.fromSlash {
		start = "^"
	}
	e.expression, err = regexp.Compile("(?s)" + start + text + "$")
	return e, err
}

// widenBytes makes a character of each byte, because rsync's ? matches one byte.
func widenBytes(text string) string {
	if !strings.ContainsFunc(text, func(c rune) bool { return c >= utf8.RuneSelf }) {
		return text
	}
	wide := make([]rune, len(text))
	for i := range len(text) {
		wide[i] = rune(text[i])
	}
	return string(wide)
}

// Match reports whether a pattern names a relative path. It does not test the directories above it.
func (list Excludes) Match(path string, isDir bool) bool {
	if len(list) == 0 {
		return false
	}
	path = widenBytes(path)
	for _, e := range list {
		subject := path
		switch {
		case e.onlyDirs && !isDir:
			continue
		case e.onlyName:
			subject = path[strings.LastIndexByte(path, '/')+1:]
		case e.fromSlash:
			subject = "/" + path
		}
		if e.withDir && isDir {
			subject += "/"
		}
		if e.expression.MatchString(subject) {
			return true
		}
	}
	return false
}

// Covers reports whether a pattern names a relative path, or a directory above it.
func (list Excludes) Covers(path string, isDir bool) bool {
	for i := range len(path) {
		if path[i] == '/' && list.Match(path[:i], true) {
			return true
		}
	}
	return list.Match(path, isDir)
}

// QuoteExclude returns the pattern for one relative path. It has ? for each byte that is not UTF-8.
func QuoteExclude(path string) string {
	needsQuotes := hasWildcards(path) || !utf8.ValidString(path)
	out := []byte{'/'}
	for path != "" {
		c, size := utf8.DecodeRuneInString(path)
		switch {
		case c == utf8.RuneError && size == 1:
			out = append(out, '?')
		case needsQuotes && strings.ContainsRune(wildcards+`\`, c):
			out = append(out, '\\', path[0])
		default:
			out = append(out, path[:size]...)
		}
		path = path[size:]
	}
	return string(out)
}
