package admin

import (
	"fmt"
	"slices"
	"strings"

	"dominion/client"
	"dominion/internal/text/errtext"
	"dominion/internal/text/phrase"
)

// WithoutMapAdvice cuts the advice of delegation.Load off a warning about a map that a build replaces. The
// overlord sends such warnings as text.
func WithoutMapAdvice(warning string) string {
	return strings.TrimSuffix(warning, errtext.MapAdvice)
}

// DescribeBuiltMap reports a new map, and warns of all that it cannot route. silent is as for SummariseMap.
func DescribeBuiltMap(m client.FleetMap, silent string) Outcome {
	var warnings []string
	for path, n := range m.All() {
		if n.Overlord && n.Problem != "" {
			warnings = append(warnings, path.String()+": "+n.Problem)
		}
	}
	for _, c := range m.Conflicts {
		warnings = append(warnings,
			c.Name+" is not routed, because machines with different keys share the name: "+strings.Join(c.Places, ", "))
	}
	warnings = append(warnings, ListMapCuts(m)...)
	if m.Count().Machines == 0 {
		warnings = append(warnings, "no machine or sub-overlord has enrolled with this overlord yet")
	}
	return Outcome{Lines: []string{SummariseMap(m, silent)}, Warnings: warnings}
}

// ListMapCuts returns the overlord's notes on what it left out, and those about a file read on this machine.
func ListMapCuts(m client.FleetMap) []string {
	notes := slices.Clone(m.Cut)
	for _, c := range m.Cuts {
		if !slices.Contains(m.Cut, c.String()) {
			notes = append(notes, c.String())
		}
	}
	return notes
}

// SummariseMap sums a map up: "40 machines, 13 overlords among them, 3 levels". silent is the word for the machines
// that did not answer.
func SummariseMap(m client.FleetMap, silent string) string {
	n := m.Count()
	s := phrase.Plural(n.Machines, "machine")
	if n.Overlords > 0 {
		s += fmt.Sprintf(", %s among them, %s", phrase.Plural(n.Overlords, "overlord"), phrase.Plural(n.Depth, "level"))
	}
	if n.Silent > 0 {
		s += fmt.Sprintf("; %d %s", n.Silent, silent)
	}
	return s
}
