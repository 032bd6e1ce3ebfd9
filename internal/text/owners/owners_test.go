package owners

import (
	"testing"

	"dominion/call"
)

func TestRefusalHasAQuotedLineForEachSite(t *testing.T) {
	table := Table{"c": nil}
	if err := (Table{}).Refuse("the label", SpellWith("label remove")); err != nil {
		t.Errorf("without a site: %v; want no refusal", err)
	}
	for _, place := range [][2]string{{"b", "x2"}, {"a", "x3"}, {"b", "x1"}, {"b", "x2"}} {
		table.Add(place[0], place[1])
	}

	const want = "the site a keeps a note of x3; run there: dominion note remove x3 'a b'\n" +
		"the site b keeps a note of x[1,2] (2); run there: dominion note remove 'x[1,2]' 'a b'\n" +
		"the site c keeps a note; run there: dominion note remove 'a b'"
	err := table.Refuse("a note", SpellWith("note remove", "a b"))
	if call.CodeOf(err) != call.Conflict || call.DetailOf(err) != want {
		t.Errorf("Refuse = %v; want the conflict %q", err, want)
	}
}
