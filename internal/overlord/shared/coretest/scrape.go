package coretest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/core"
)

// WantSeries compares all that a part answers to a scrape with lines such as "name value value 3": the name without
// dominion_, the values of the labels in the order of their names, and the number.
func WantSeries(t testing.TB, part core.Part, scrape core.Scrape, want ...string) {
	t.Helper()
	families, err := scrape.Gatherer(t.Context(), part).Gather()
	must(t, err)

	var got []string
	for _, family := range families {
		for _, m := range family.GetMetric() {
			_, line, _ := strings.Cut(family.GetName(), "_")
			for _, label := range m.GetLabel() {
				line += " " + label.GetValue()
			}
			got = append(got, fmt.Sprintf("%s %.0f", line, m.GetGauge().GetValue()))
		}
	}

	slices.Sort(got)
	if want = slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		t.Errorf("the series are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
