package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dominion/client"
	"dominion/delegation"
	"dominion/internal/front/admin"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

// Limits of the text output. JSON is complete.
const (
	maxSilences = 10 // lines for one overlord's machines: one for those alive, one per reason of silence
)

// renderMap draws the tree. silent is the word for a machine that did not answer.
func renderMap(m client.FleetMap, silent string) string {
	var b strings.Builder
	head := cmp.Or(m.Self.Name, "map")
	fmt.Fprintf(&b, "%s: %s", ui.EscapeLine(head), admin.SummariseMap(m, silent))
	if !m.Built.IsZero() {
		fmt.Fprintf(&b, "; built %s", phrase.Stamp(m.Built.UnixMilli()))
	}
	b.WriteByte('\n')
	drawBelow(&b, &m.Self, "", silent, m.Built.IsZero())
	if names := duplicateNames(m); len(names) > 0 {
		fmt.Fprintf(&b, "\nFound in several places; see dominion map route:\n  %s\n", phrase.FoldedNames(names))
	}
	if len(m.Conflicts) > 0 {
		b.WriteString("\nNot routed, because machines with different keys share the name:\n")
		for _, c := range m.Conflicts {
			fmt.Fprintf(&b, "  %s: %s\n", ui.EscapeLine(c.Name), ui.EscapeLine(strings.Join(c.Places, ", ")))
		}
	}
	if len(m.Cut) > 0 {
		b.WriteString("\nLeft out:\n")
		for _, c := range m.Cut {
			fmt.Fprintf(&b, "  %s\n", ui.EscapeLine(c))
		}
	}
	return b.String()
}

// duplicateNames returns the machines that appear more than once in the map, except those in conflict.
func duplicateNames(m client.FleetMap) []string {
	at := make(map[string]int)
	for _, n := range m.All() {
		at[n.Name]++
	}
	for _, c := range m.Conflicts {
		delete(at, c.Name)
	}
	var out []string
	for name, n := range at {
		if n > 1 {
			out = append(out, name)
		}
	}
	return out
}

// drawBelow draws the tree below a node: first each overlord with its subtree, then the machines. plain
// means that the map has only names.
func drawBelow(b *strings.Builder, n *delegation.Node, indent, silent string, plain bool) {
	var overlords []*delegation.Node
	for i := range n.Below {
		if k := &n.Below[i]; isOverlord(k) {
			overlords = append(overlords, k)
		}
	}
	lines := leafLines(n.Below, silent, plain)
	left := len(overlords) + len(lines)
	branch := func() (here, below string) {
		if left--; left == 0 {
			return indent + "└── ", indent + "    "
		}
		return indent + "├── ", indent + "│   "
	}
	for _, k := range overlords {
		here, below := branch()
		fmt.Fprintf(b, "%s%s: %s\n", here, ui.EscapeLine(k.Name), overlordLine(k, silent, plain))
		drawBelow(b, k, below, silent, plain)
	}
	for _, line := range lines {
		here, _ := branch()
		b.WriteString(here + line + "\n")
	}
}

func isOverlord(n *delegation.Node) bool { return n.Overlord || len(n.Below) > 0 }

// overlordLine describes a sub-overlord's state and the number of machines below it.
func overlordLine(n *delegation.Node, silent string, plain bool) string {
	places, _ := countBelow(n)
	s := phrase.Plural(places, "machine")
	switch {
	case n.Life == delegation.Silent:
		s = silent + ", " + cmp.Or(n.Problem, "for an unknown reason")
		if places > 0 {
			s += fmt.Sprintf("; %s, from the previous map", phrase.Plural(places, "machine"))
		}
	case n.Problem != "":
		s += "; " + n.Problem
	case n.Life == delegation.Unasked && !plain:
		s += "; not asked, from the previous map"
	default:
		if _, count := countBelow(n); count > 0 {
			s += fmt.Sprintf(", %d %s", count, silent)
		}
	}
	return ui.EscapeLine(s)
}

// countBelow counts the places below a node, and those that are silent.
func countBelow(n *delegation.Node) (places, silent int) {
	for i := range n.Below {
		k := &n.Below[i]
		p, s := countBelow(k)
		places, silent = places+p+1, silent+s
		if k.Life == delegation.Silent {
			silent++
		}
	}
	return places, silent
}

// leafLines folds sibling machines into one line for those alive and one per reason of silence.
func leafLines(nodes []delegation.Node, silent string, plain bool) []string {
	byState := make(map[string][]string)
	for i := range nodes {
		n := &nodes[i]
		if isOverlord(n) {
			continue
		}
		state := ""
		switch {
		case n.Life == delegation.Silent:
			state = silent + ", " + cmp.Or(n.Problem, "for an unknown reason")
		case n.Problem != "":
			state = n.Problem
		case n.Life == delegation.Unasked && !plain:
			state = "not asked, from the previous map"
		}
		byState[state] = append(byState[state], n.Name)
	}
	states := make([]string, 0, len(byState))
	for s := range byState {
		states = append(states, s)
	}
	slices.SortFunc(states, func(a, b string) int { // alive first, then the most common state
		return cmp.Or(cmp.Compare(len(a), 0)-cmp.Compare(len(b), 0), cmp.Compare(len(byState[b]), len(byState[a])), cmp.Compare(a, b))
	})
	var out []string
	for i, s := range states {
		if i == maxSilences {
			rest := 0
			for _, s := range states[i:] {
				rest += len(byState[s])
			}
			out = append(out, fmt.Sprintf("and %s %s for other reasons", phrase.Plural(rest, "more machine"), silent))
			break
		}
		line := phrase.FoldedNames(byState[s])
		if s != "" {
			line += ": " + s
		}
		out = append(out, ui.EscapeLine(line))
	}
	return out
}
