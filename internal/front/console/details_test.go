package console

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/testing/fleettest"
)

func TestAllRowsAreListedOnlyForASortThatNeedsThem(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 3)
	for name, rack := range map[string]string{"m01": "b", "m02": "c", "m03": "a"} {
		change := &apipb.LabelChange{Machines: name, Set: map[string]string{"rack": rack}}
		ask := &apipb.SetLabelsRequest{Changes: []*apipb.LabelChange{change}}
		if _, err := f.Conn.Labels.SetLabels(t.Context(), ask); err != nil {
			t.Fatal(err)
		}
	}
	v := startConsole(t, Options{Conn: f.Conn})
	wantLacks := func(page string, rows, facts bool) {
		t.Helper()
		shared, _ := v.lookAtFleet(t.Context())
		if l := shared.list.Load(); l.lacksRows != rows || l.lacksFacts != facts {
			t.Errorf("after %s the list lacks rows: %t, and facts: %t", page, l.lacksRows, l.lacksFacts)
		}
	}

	v.await("/", "3 of 3 online")
	v.await("/machines/m01", "kernel")
	if page := v.await("/machines", "rack=c"); !strings.Contains(page, "127.0.0.1:") {
		t.Errorf("the rows have no addresses:\n%s", page)
	}
	wantLacks("the usual pages", true, true)

	var got []string
	_, page := v.get("/machines?sort=labels.rack")
	for _, m := range regexp.MustCompile(`data-pick="(\w+)"`).FindAllStringSubmatch(page, -1) {
		got = append(got, m[1])
	}
	if !slices.Equal(got, []string{"m03", "m01", "m02"}) {
		t.Errorf("sorted by rack: %q", got)
	}
	wantLacks("a sort by a label", false, true)

	v.get("/machines?sort=-facts.os")
	wantLacks("a sort by a fact", false, false)
}
