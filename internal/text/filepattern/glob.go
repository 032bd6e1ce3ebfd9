package filepattern

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// maxGlobNames limits the names of a Glob, so that a set of positions among them fits into one word.
const maxGlobNames = 63

// Glob is a relative path with the wildcards of a shell. ** alone stands for any number of directories. No wildcard
// matches the dot at the start of a name.
type Glob struct{ names []globName }

type globName struct {
	expression *regexp.Regexp // expression is nil for **.
	allowsDot  bool
}

// SplitGlob divides a clean absolute path before its first name with a wildcard. Without one, pattern is empty.
func SplitGlob(path string) (dir, pattern string) {
	at := strings.IndexAny(path, wildcards)
	if at < 0 {
		return path, ""
	}
	slash := strings.LastIndexByte(path[:at], '/')
	return path[:max(slash, 1)], path[slash+1:]
}

// ParseGlob compiles a pattern of SplitGlob. The error wraps ErrPattern.
func ParseGlob(pattern string) (*Glob, error) {
	names := strings.Split(pattern, "/")
	err := checkNames(pattern)
	switch {
	case err != nil:
		return nil, wrap(pattern, err)
	case !hasWildcards(names[0]):
		return nil, wrap(pattern, errors.New("its first path component has no wildcard"))
	case len(names) > maxGlobNames:
		return nil, wrap(pattern, fmt.Errorf("it has more than %d path components", maxGlobNames))
	}

	g := new(Glob)
	for i, name := range names {
		if name == "**" && i < len(names)-1 {
			g.names = append(g.names, globName{})
			continue
		}
		text, err := translate(name)
		if err != nil {
			return nil, wrap(pattern, err)
		}
		expression, err := regexp.Compile("(?s)^" + text + "$")
		if err != nil {
			return nil, wrap(pattern, err)
		}
		g.names = append(g.names, globName{expression, strings.HasPrefix(text, `\.`)})
	}
	return g, nil
}

// Match reports whether the pattern names a relative path or a directory above it. If not, mayLead reports whether it
// can name something below the path.
func (g *Glob) Match(path string) (matches, mayLead bool) {
	positions := g.skipRecursive(1)
	for name := range strings.SplitSeq(path, "/") {
		var next uint64
		for i, want := range g.names {
			switch {
			case positions&(1<<i) == 0, strings.HasPrefix(name, ".") && !want.allowsDot:
			case want.expression == nil:
				next |= 1 << i
			case want.expression.MatchString(name):
				next |= 1 << (i + 1)
			}
		}
		if positions = g.skipRecursive(next); positions&(1<<len(g.names)) != 0 {
			return true, false
		}
	}
	return false, positions != 0
}

// IsRecursive reports whether the pattern has **.
func (g *Glob) IsRecursive() bool {
	return slices.ContainsFunc(g.names, func(n globName) bool { return n.expression == nil })
}

// skipRecursive adds the position after each ** of a set, since that may match no directory.
func (g *Glob) skipRecursive(positions uint64) uint64 {
	for i, want := range g.names {
		if want.expression == nil && positions&(1<<i) != 0 {
			positions |= 1 << (i + 1)
		}
	}
	return positions
}
