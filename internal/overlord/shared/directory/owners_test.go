package directory

import (
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/policy"
	"dominion/target"
)

func TestRefusalNamesEachSiteWithItsOwnMachines(t *testing.T) {
	rights, err := policy.Parse([]byte(`- {operators: ann, read: facts, targets: x1}`))
	if err != nil {
		t.Fatal(err)
	}
	onlyX1 := rights.ViewOf(policy.Subject{Name: "ann"})
	line := func(site, shown, folded string) string {
		return "the site " + site + " keeps the node of " + shown + "; run there: dominion node remove " + folded
	}

	for _, tt := range []struct {
		name, places, asked string
		view                *policy.View
		want                []string
	}{
		{name: "an own machine", places: "x1", asked: "x1"},
		{name: "an unknown name", places: "a/x1", asked: "x2"},
		{name: "a direct sub-overlord", asked: "a"},
		{name: "an own name that a site claims", places: "x1 a/x1", asked: "x1"},
		{name: "a hidden machine", places: "a/x2", asked: "x2", view: onlyX1},
		{name: "one site", places: "a/x1 a/x2 x3", asked: "x2 x3 x1 x2", want: []string{line("a", "x[1,2] (2)", "x[1,2]")}},
		{name: "the third level", places: "a/r/ a/r/x1", asked: "x1", want: []string{line("r", "x1", "x1")}},
		{name: "a site's sub-overlord", places: "a/r/", asked: "r", want: []string{line("a", "r", "r")}},
		{name: "an ephemeral machine", places: "b/x1#1", asked: "x1", want: []string{line("b", "x1", "x1")}},
		{name: "a view", places: "a/x1 a/x2 b/x3", asked: "x1 x2 x3", view: onlyX1, want: []string{line("a", "x1", "x1")}},
		{
			name: "two sites", places: "b/x1 a/x2", asked: "x1 x2",
			want: []string{line("a", "x2", "x2"), line("b", "x1", "x1")},
		},
		{
			name: "two routes", places: "a/x1 b/x1", asked: "x1",
			want: []string{line("a", "x1", "x1"), line("b", "x1", "x1")},
		},
	} {
		d := newClaims(new(Directory), false).buildNext(readSources(t, tt.places), time.Now())
		err := d.FindOwners(tt.view, strings.Fields(tt.asked)).Refuse("the node", func(machines []string) string {
			return "node remove " + target.Fold(machines)
		})

		switch want := strings.Join(tt.want, "\n"); {
		case want == "" && err != nil:
			t.Errorf("%s: %v; want no refusal", tt.name, err)
		case want != "" && (call.CodeOf(err) != call.Conflict || call.DetailOf(err) != want):
			t.Errorf("%s: %v; want the conflict %q", tt.name, err, want)
		}
	}
}
