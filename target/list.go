package target

import (
	"fmt"
	"slices"
	"strings"

	"dominion/call"
)

// ReadList parses a list as people and other programs write it: names and ranges, separated by spaces,
// commas and newlines, with "#" comments. It returns the names sorted, unique and in lower case. A list
// has no character classes, so a bracket with a dash is always a range, even nodeset's web[1-9]. The
// limits are those of Expand. Errors wrap ErrSyntax and name the line.
func ReadList(text string) ([]string, error) {
	if len(text) > maxFolded {
		return nil, problemf(maxFolded, "too long: %d bytes (the limit is %d); specify fewer names at a time",
			len(text), maxFolded).in("list", text)
	}
	var (
		out   []string
		total sum
		n     int
	)
	for line := range strings.Lines(text) {
		n++
		line, _, _ = strings.Cut(line, "#")
		for pt := range split(spaced(line), ",") {
			if pt.text == "" {
				continue
			}
			p, bad := parseNames(withoutFinalDot(pt.text), part{text: withoutFinalDot(pt.text)}, &total, inList)
			if bad != nil {
				return nil, bad.shift(pt.at).in(fmt.Sprintf("line %d:", n), strings.TrimRight(line, blanks))
			}
			for b := range p.names() {
				out = append(out, string(b))
			}
		}
	}
	if total.names > call.MaxMachines {
		return nil, problemf(0, "too many names (the limit is %d)", call.MaxMachines).in("list", text)
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// spaced replaces white space with commas.
func spaced(line string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune(blanks, r) {
			return ','
		}
		return r
	}, line)
}

// inList is isRange for lists, which have no classes.
func inList(inner string) bool { return isRange(inner) || strings.Contains(inner, "-") }
