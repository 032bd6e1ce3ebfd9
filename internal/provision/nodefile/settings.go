package nodefile

import (
	"maps"
	"path"
	"slices"
	"strings"
)

// settings holds what another program knows about a node, by key. The keys of nested values are joined by
// slashes. A reader removes the keys that it understands, and the notes name those that remain.
type settings map[string]string

// take removes the keys, and returns the first of their values that is not empty.
func (s settings) take(keys ...string) (value string) {
	for _, key := range slices.Backward(keys) {
		if s[key] != "" {
			value = s[key]
		}
		delete(s, key)
	}
	return value
}

// takeChildren removes the keys PREFIX/NAME/KEY, and returns them by NAME.
func (s settings) takeChildren(prefix string) map[string]settings {
	children := make(map[string]settings)
	for key, value := range s {
		rest, below := strings.CutPrefix(key, prefix+"/")
		if name, inner, ok := strings.Cut(rest, "/"); below && ok {
			if children[name] == nil {
				children[name] = make(settings)
			}
			children[name][inner] = value
			delete(s, key)
		}
	}
	return children
}

// rename moves values to the keys that the reader uses. A value under the new key wins.
func (s settings) rename(newKeys map[string]string) {
	for _, old := range slices.Sorted(maps.Keys(newKeys)) {
		if value := s.take(newKeys[old], old); value != "" {
			s[newKeys[old]] = value
		}
	}
}

// These limits bound what references multiply: aliases, profiles, groups, includes and patterns.
const (
	maxDepth     = 64     // of nested blocks, and of chains of references
	maxKeys      = 10_000 // of one node
	baseSteps    = 200_000
	stepsPerByte = 50
	maxSteps     = 20_000_000
)

// spend counts steps of work, and reports whether the reader may go on.
func (r *reader) spend(steps int) bool {
	if r.steps >= 0 && steps > r.steps {
		r.fail(0, "the file's entries are nested too deeply or have too many references to each other; export the "+
			"nodes with their final values")
	}
	r.steps = max(r.steps-steps, -1)
	return r.steps >= 0
}

// within reports whether a size keeps its limit. If not, it ends the reading.
func (r *reader) within(size, limit int) bool {
	if size > limit {
		return r.spend(maxSteps + 1)
	}
	return r.spend(1)
}

// inherit gives s the values of a parent for the keys that s lacks.
func (r *reader) inherit(s, parent settings) {
	if !r.spend(len(parent)) || !r.within(len(s), maxKeys) {
		return
	}
	for key, value := range parent {
		if s[key] == "" {
			s[key] = value
		}
	}
}

// leftovers returns the keys of s that have a value and bear on booting, as far as the reader can tell.
// harmless has the patterns of the first parts of the other keys, with blanks between them. An underscore there
// also matches a blank.
func (r *reader) leftovers(s settings, harmless string) (keys []string) {
	if r.harmless[harmless] == nil {
		r.harmless[harmless] = make(map[string]bool)
	}
	known := r.harmless[harmless]
	for key, value := range s {
		first, _, _ := strings.Cut(key, "/")
		skip, seen := known[first]
		if !seen {
			word := strings.ReplaceAll(first, " ", "_")
			skip = slices.ContainsFunc(strings.Fields(harmless), func(pattern string) bool {
				ok, _ := path.Match(pattern, word) // the patterns are valid
				return ok
			})
			known[first] = skip
		}
		if value != "" && !skip {
			keys = append(keys, key)
		}
	}
	return keys
}

// firstParts shortens a nested key to n parts, so that one name stands for a whole tree.
func firstParts(key string, n int) string {
	parts := strings.SplitN(key, "/", n+1)
	return strings.TrimSuffix(strings.Join(parts[:min(n, len(parts))], "/"), "/")
}
