package document

import (
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
)

func TestUpdatesSayHowOldTheirListsAre(t *testing.T) {
	today := time.Date(2027, 3, 10, 12, 0, 0, 0, time.UTC)
	item := func(name, value, machines string) *apipb.InventoryResponse {
		return &apipb.InventoryResponse{Items: []*apipb.InventoryItem{{Name: name, Value: value, Machines: machines}}}
	}
	none, some := new(apipb.InventoryResponse), item("ssl", "2", "web1")
	unknown := &apipb.InventoryResponse{Notes: []*apipb.InventoryNote{{Kind: "unknown", Machines: "web2", Reason: "old"}}}

	for name, test := range map[string]struct {
		updates, lists *apipb.InventoryResponse
		want           string
	}{
		"updates from new lists": {some, item("date", "2027-03-03", "web1"), ""},
		"no updates from new lists": {none, item("date", "2027-03-09", "web1"), "no updates, according to package " +
			"lists from 2027-03-09"},
		"old lists":               {some, item("date", "2026-01-05", "web2"), "web2 are over a week old, the oldest from 2026-01-05"},
		"frozen":                  {some, item("frozen", "yes", "web2"), "Amazon Linux locks web2 to one release"},
		"no report":               {some, unknown, "the age of the package lists of web2 is unknown"},
		"machine that is unknown": {unknown, unknown, ""},
		"date that is none":       {none, item("date", "soon", "web1"), unknownAge},
	} {
		doc := InventoryOf("updates", test.updates)
		doc.addLists(test.lists)
		got := strings.Join(doc.describeLists(today), "\n")
		if !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%s: describeLists() = %q; want %q", name, got, test.want)
		}
	}
}
