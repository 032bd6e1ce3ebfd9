package where

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
)

// explain describes an expression's first problem and its position in one line. For an unknown fact it
// suggests similar names.
func (l *Language) explain(p *provider, text string, issues *cel.Issues) string {
	errs := issues.Errors()
	if len(errs) == 0 {
		return oneLine(issues.Err().Error())
	}
	first := errs[0]
	at := ""
	if line, col := first.Location.Line(), first.Location.Column(); line == 1 && col >= 0 {
		at = fmt.Sprintf(" (character %d)", col+1)
	} else if line > 1 {
		at = fmt.Sprintf(" (line %d, character %d)", line, col+1)
	}
	msg := oneLine(first.Message)
	if len(msg) > 300 {
		msg = strings.ToValidUTF8(msg[:300], "") + "…"
	}
	for _, m := range p.missing {
		if msg == "undefined field '"+m.name+"'" {
			msg = m.words(l.words.noun)
			break
		}
	}
	if what, ok := strings.CutPrefix(msg, "undeclared reference to '"); ok && !strings.Contains(text, what[:max(strings.IndexByte(what, '\''), 0)]+"(") {
		what, _, _ = strings.Cut(what, "'")
		msg = fmt.Sprintf("there is no %q; there are %s, and a text stands in quotes", what, l.words.all)
		if l.words.noun != "figure" && (what == "state" || what == "connected") {
			msg += "; for machines that are away: dominion minions --away, or --state lost"
		}
	}
	return msg + at
}

// words returns the message for an unknown field, with suggestions.
func (m missing) words(noun string) string {
	in := strings.TrimPrefix(m.in.path+".", ".") // figures have no prefix
	path := in + m.name
	near := nearest(m.name, m.in.order)
	for i, n := range near {
		near[i] = in + n
	}
	if len(near) == 0 {
		return fmt.Sprintf("there is no %s %s; there are %s", noun, path, strings.Join(m.in.order, ", "))
	}
	return fmt.Sprintf("there is no %s %s; near: %s", noun, path, strings.Join(near, ", "))
}

const mostNear = 4

// nearest returns the names that the user may have meant, the likeliest first.
func nearest(name string, names []string) []string {
	type scored struct {
		name  string
		score int
	}
	var found []scored
	low := strings.ToLower(name)
	for _, n := range names {
		d := distance(low, n)
		switch {
		case strings.Contains(n, low) && len(low) > 1, strings.Contains(low, n):
			d = min(d, 1+abs(len(n)-len(low))/4)
		case commonPrefix(low, n) >= 4:
			d = min(d, 3)
		}
		if d <= max(2, len(low)/3) {
			found = append(found, scored{n, d})
		}
	}
	slices.SortStableFunc(found, func(a, b scored) int { return cmp.Compare(a.score, b.score) })
	var out []string
	for _, f := range found[:min(len(found), mostNear)] {
		out = append(out, f.name)
	}
	return out
}

func abs(n int) int { return max(n, -n) }

func commonPrefix(a, b string) int {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// distance returns the edit distance from a to b: the number of insertions, deletions, substitutions and
// swaps of neighbours (optimal string alignment).
func distance(a, b string) int {
	before, row := make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		next := make([]int, len(b)+1)
		next[0] = i
		for j := 1; j <= len(b); j++ {
			change := 1
			if a[i-1] == b[j-1] {
				change = 0
			}
			next[j] = min(row[j]+1, next[j-1]+1, row[j-1]+change)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				next[j] = min(next[j], before[j-2]+1)
			}
		}
		before, row = row, next
	}
	return row[len(b)]
}
