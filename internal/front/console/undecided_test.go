package console

import (
	"context"
	"net/url"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/client"
	"dominion/internal/front/machinelist"
)

// silentTree is a tree in which east has not said whether its machine web1 matches.
type silentTree struct{ apipbconnect.TreeServiceClient }

func (silentTree) Resolve(context.Context, *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	answer := &apipb.ResolveResponse{Names: "web2", Unknown: "web1", Unjudged: "web1", Silent: "east"}
	return answer, nil
}

func TestSearchNamesAnUndecidedMachineAndDoesNotOfferIt(t *testing.T) {
	tree := &apipb.TreeMinionsResponse{
		Summary: &apipb.TreeSummary{Overlords: []*apipb.TreeOverlord{{Path: "east", Problem: "no session"}}},
		Minions: []*apipb.TreeMinion{
			{Minion: &apipb.Minion{Name: "db1"}, Groups: []string{"prod"}},
			{Minion: &apipb.Minion{Name: "web1"}, Via: "east"},
			{Minion: &apipb.Minion{Name: "web2"}},
		},
	}
	l := &machineList{Survey: machinelist.Survey{Machines: machinelist.OfTree(tree), Tree: tree}}
	l.index()
	c := &Console{conn: &client.Conn{Fleet: apipbconnect.NewFleetServiceClient(nil, ""), Tree: silentTree{}}}
	d := &machinesPage{Query: query{Values: url.Values{"q": {"*!@prod"}}}}

	found, err := c.searchMachines(t.Context(), l, d)
	if got := listNames(found).Without(d.Undecided).String(); err != nil || got != "web2" {
		t.Errorf("the search offers %q, %v; want web2", got, err)
	}
	if !strings.Contains(strings.Join(d.Omissions, "\n"), "east did not say whether the target includes them: web1") {
		t.Errorf("the page says %q; want the site and its machine", d.Omissions)
	}
}
