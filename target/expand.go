package target

import (
	"slices"
	"strings"

	"dominion/call"
)

// Expand expands a folded list such as "db1,web[01-40,42]", which holds only names, ranges and commas. It
// returns the names sorted, unique and in lower case; none for an empty text. The limits are 16 MiB of
// text and call.MaxMachines names, counting duplicates. Errors wrap ErrSyntax. Within its own size limit,
// Parse reads the same set from any such text. People write these lists too, so Expand accepts more forms
// than Fold writes.
func Expand(folded string) ([]string, error) {
	var out []string
	ranges, total, err := readFolded(folded, func(name string) { out = append(out, name) })
	if err != nil {
		return nil, err
	}
	out = slices.Grow(out, total-len(out))
	for _, p := range ranges {
		for b := range p.names() {
			out = append(out, string(b))
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// readFolded parses a folded list. It calls single for each plain name, and returns the ranges and the
// total number of names.
func readFolded(folded string, single func(name string)) (ranges []*pattern, names int, err error) {
	const what = "names"
	if len(folded) > maxFolded {
		return nil, 0, problemf(maxFolded, "too long: %d bytes (the limit is %d); send fewer names at a time",
			len(folded), maxFolded).in(what, folded)
	}
	if folded == "" {
		return nil, 0, nil
	}
	var total sum
	for pt := range split(folded, ",") {
		p, bad := parseNames(folded, pt, &total, isRange)
		if bad != nil {
			return nil, 0, bad.shift(pt.at).in(what, folded)
		}
		if p.literal() {
			single(p.tokens[0].text)
		} else {
			ranges = append(ranges, p)
		}
	}
	return ranges, int(total.names), nil
}

// parseNames reads one part of a folded text.
func parseNames(folded string, pt part, total *sum, isRange func(inner string) bool) (*pattern, *problem) {
	const only = "only names, ranges and commas are allowed here, as in db1,web[01-40,42]"
	if pt.text == "" {
		return nil, problemf(0, "a name is missing; %s", only)
	}
	// split trims blanks, which Fold never writes.
	if before, after := pt.at, pt.at+len(pt.text); before > 0 && folded[before-1] != ',' || after < len(folded) && folded[after] != ',' {
		return nil, problemf(0, "spaces are not allowed; %s", only)
	}
	if i := strings.IndexAny(pt.text, "*?@;&!"); i >= 0 {
		return nil, problemf(i, "%q cannot be expanded; %s", pt.text[i:i+1], only)
	}
	p := &pattern{}
	if bad := p.parse(pt.text, 0, isRange); bad != nil {
		return nil, bad
	}
	if p.glob {
		return nil, problemf(strings.IndexByte(pt.text, '['), "the brackets contain a character class; use [1,2] or "+
			"[01-20] for a range; %s", only)
	}
	if bad := p.checkNames(); bad != nil {
		return nil, bad
	}
	if total.names == call.MaxMachines {
		return nil, problemf(0, "too many names (the limit is %d)", call.MaxMachines)
	}
	return p, total.add(p)
}
