package provisioning

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/provision"
	"dominion/internal/store"
)

type procedure[In, Out any] func(context.Context, *In) (*Out, error)

func try[In, Out any](s *scene, p procedure[In, Out], in *In) error {
	_, err := p(s.ctx(), in)
	return err
}

func do[In, Out any](s *scene, p procedure[In, Out], in *In) *Out {
	s.t.Helper()
	out, err := p(s.ctx(), in)
	s.must(err)
	return out
}

// streamPower calls StreamPower over loopback.
func (s *scene) streamPower(in *apipb.StreamPowerRequest) (results []*apipb.PowerOutcome, err error) {
	_, handler := apipbconnect.NewPowerServiceHandler(s.Service,
		connect.WithInterceptors(apierr.Interceptor{Internal: func(string, error) {}}))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r.WithContext(caller.With(r.Context(), s.by)))
	}))
	defer server.Close()
	stream, err := apipbconnect.NewPowerServiceClient(server.Client(), server.URL).
		StreamPower(s.t.Context(), in)
	s.must(err)
	defer stream.Close()
	for stream.Receive() {
		results = append(results, stream.Msg().Nodes...)
	}
	if e := apierr.FromPeer(stream.Err()); e != nil {
		return results, e
	}
	return results, stream.Err()
}

var procedures = []string{
	"Nodes", "Boots", "AddNode", "SetNodes", "ApproveNodes", "DeleteNodes", "ReplaceNode", "ImportNodes", "Power",
	"StreamPower",
}

// request calls one of the procedures for a target of one node. Those that add a node add n2.
func (s *scene) request(procedure, target string) error {
	switch procedure {
	case "Nodes":
		return try(s, s.Nodes, &apipb.NodesRequest{Target: target})
	case "Boots":
		return try(s, s.Boots, &apipb.BootsRequest{Target: target})
	case "AddNode":
		return try(s, s.AddNode, &apipb.AddNodeRequest{Name: "n2", Hwaddr: mac2, Group: "new"})
	case "SetNodes":
		return try(s, s.SetNodes, &apipb.SetNodesRequest{Target: target, Group: new("new")})
	case "ApproveNodes":
		return try(s, s.ApproveNodes, &apipb.ApproveNodesRequest{Target: target})
	case "DeleteNodes":
		return try(s, s.DeleteNodes, &apipb.DeleteNodesRequest{Target: target})
	case "ReplaceNode":
		return try(s, s.ReplaceNode, &apipb.ReplaceNodeRequest{Name: target, By: mac3})
	case "ImportNodes":
		rows := []*apipb.NodeImport{{Name: "n2", Macs: []string{mac2}, Boot: new("local")}}
		return try(s, s.ImportNodes, &apipb.ImportNodesRequest{Nodes: rows})
	case "Power":
		return try(s, s.Power, &apipb.PowerRequest{Target: target, Action: "off", Confirmed: 1})
	}
	_, err := s.streamPower(&apipb.StreamPowerRequest{Nodes: []string{target}, Action: "off", Confirmed: 1})
	return err
}

func TestRequestsSayThatProvisioningIsOff(t *testing.T) {
	t.Parallel()
	s := newIdleScene(t)
	for _, p := range procedures {
		s.wantError(p, s.request(p, "n1"), call.Unavailable, noProvisioning)
	}
}

func TestOperatorWithoutRightsOnlyReadsNodes(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.become("test.*")
	s.must(s.request("Nodes", "n1"))
	s.must(s.request("Boots", "n1"))
	for _, p := range procedures[2:] {
		s.wantError(p, s.request(p, "n1"), call.Denied, "may not call node.")
	}
	if got := s.nodeNames(); !slices.Equal(got, []string{"n1"}) {
		t.Errorf("the nodes are %q", got)
	}
}

func TestImportOfABMCNeedsTheRightToPower(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.become("node.import", "node.add", "node.set", "node.replace", "token.create")
	row := &apipb.NodeImport{Name: "n2", Macs: []string{mac2}, Bmc: &apipb.BMCChange{Url: new("ipmi://bmc.invalid")}}
	req := &apipb.ImportNodesRequest{Nodes: []*apipb.NodeImport{row}}
	s.wantError("with a BMC", try(s, s.ImportNodes, req), call.Denied, "node.power")
	row.Bmc = nil
	row.Boot = new("local")
	s.must(try(s, s.ImportNodes, req))
}

func TestBadTargetIsRefusedWithItsReason(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.putGroup(store.Group{Name: "broken", Live: "*", Where: "nonsense"})
	s.must(s.Storage.LoadGroups(t.Context()))
	for _, p := range []string{"Nodes", "Boots", "SetNodes", "ApproveNodes", "DeleteNodes", "Power"} {
		for target, text := range map[string]string{"n[1": "n[1", "@nosuch": "nosuch", "@broken": "nonsense"} {
			s.wantError(p+" "+target, s.request(p, target), call.Invalid, text)
		}
	}
	for _, p := range []string{"SetNodes", "ApproveNodes", "DeleteNodes", "Power"} {
		for _, target := range []string{"web*", mac2} {
			s.wantError(p+" "+target, s.request(p, target), call.NoMatch, target)
		}
	}
	if got := do(s, s.Nodes, &apipb.NodesRequest{Target: mac1}).Nodes; len(got) != 1 || got[0].Name != "n1" {
		t.Errorf("the MAC address of n1 matches %v", got)
	}
}

func TestFaultsOfTheStoreReachTheOperator(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, p := range slices.DeleteFunc(slices.Clone(procedures), func(p string) bool { return p == "Boots" }) {
		s.faults.Sweep(t, "provisioning.(*Service)."+p, func() error {
			_, err := s.prov.service.Delete(t.Context(), "local/root", s.nodeNames())
			s.must(err)
			s.add("n1", mac1, "old")
			return s.request(p, "n1")
		})
	}
}

func TestSetChangesCardsAndDebugLevel(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	req := &apipb.SetNodesRequest{Target: "n1", Macs: new(mac2 + "," + mac3), Debug: new(uint32(3)), Boot: new("local")}
	n := do(s, s.SetNodes, req).Nodes[0]
	if n.Hwaddr != mac2 || !slices.Equal(n.OtherMacs, []string{mac3}) || n.Debug != 3 || n.Boot != "local" {
		t.Errorf("the node is %v", n)
	}
}

func TestMissingCapsuleIsNamedOnlyIfThatIsCertain(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.putFile("vnfs/here/vnfs.img", "")
	missing := func() []string {
		return do(s, s.ImportNodes, &apipb.ImportNodesRequest{DryRun: true, Nodes: []*apipb.NodeImport{
			{Name: "n2", Macs: []string{mac2}, Vnfs: new("here"), Boot: new("local")},
			{Name: "n3", Macs: []string{mac3}, Vnfs: new("later"), Boot: new("local")},
		}}).MissingVnfs
	}
	if got := missing(); !slices.Equal(got, []string{"later"}) {
		t.Errorf("missing are %q; want only later", got)
	}
	s.Parent = new(core.Parent)
	if got := missing(); len(got) > 0 {
		t.Errorf("at a sub-overlord, missing are %q", got)
	}
	s.Parent = nil
	s.must(os.RemoveAll(s.Config.Provision.Statedir))
	if got := missing(); len(got) > 0 {
		t.Errorf("without the directory, missing are %q", got)
	}
	s.wantError("the list", s.request("Nodes", "*"), call.Internal, "open the provisioning state directory")
}

func (s *scene) putGroup(g store.Group) {
	s.must(s.Storage.DB.Update(s.t.Context(), func(tx *store.Tx) error { return tx.PutGroup(s.t.Context(), g) }))
}

func (s *scene) wantMembers(group, want string) {
	s.t.Helper()
	if got, _ := s.Storage.Group(group); fmt.Sprint(got) != want {
		s.t.Errorf("the group %s has %v; want %s", group, got, want)
	}
}

func TestDeletedNodeLeavesItsGroupsUnlessItsMachineHasEnrolled(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.add("n2", mac2, "web")
	s.add("n3", mac3, "web")
	s.Fleet.Enrolled("n3")
	s.must(s.request("DeleteNodes", "n[2,3]"))
	s.wantMembers("web", "[n3]")
}

func TestDeletingANodeNeedsTheRightToGroupsOnlyIfItIsInOne(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.add("n2", mac2, "")
	coretest.SetGroup(t, s.Core, "web", "n2")
	s.become("node.delete")
	s.must(s.request("DeleteNodes", "n1"))
	s.wantError("a member", s.request("DeleteNodes", "n2"), call.Denied, "groups.set")
	s.wantMembers("web", "[n2]")
}

func TestLiveOrDamagedGroupIsNotOverwritten(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.putGroup(store.Group{Name: "new", Live: "web*"})
	s.wantError("joining a live group", s.request("AddNode", ""), call.Invalid, "is dynamic")
	s.putGroup(store.Group{Name: "new", Members: "n["})
	for _, p := range []string{"AddNode", "DeleteNodes"} {
		if err := s.request(p, "n1"); err == nil || !slices.Equal(s.nodeNames(), []string{"n1"}) {
			t.Errorf("%s with a damaged group: %v, and the nodes are %q", p, err, s.nodeNames())
		}
	}
}

func TestPowerSwitchesNothingForABadOrDryRequest(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	before := s.Storage.LogSize()
	s.wantError("an action", try(s, s.Power, &apipb.PowerRequest{Target: "n1", Action: "reset"}), call.Invalid, "reset")
	dry := do(s, s.Power, &apipb.PowerRequest{Target: "n1", Action: "off", DryRun: true})
	if !dry.Guarded || len(dry.Nodes) != 1 || dry.Nodes[0].Error != "" {
		t.Errorf("a dry run answers %v", dry)
	}
	_, err := s.streamPower(&apipb.StreamPowerRequest{Nodes: []string{"n1", "n2"}, Action: "on"})
	s.wantError("an unknown name", err, call.NotFound, `"n2"`)
	_, err = s.streamPower(&apipb.StreamPowerRequest{Nodes: make([]string, provision.MaxNodes+1), Action: "on"})
	s.wantError("too many names", err, call.Invalid, "at most")
	if added := s.Storage.LogSize() - before; added > 0 {
		t.Errorf("the audit log has %d new records", added)
	}
}

func TestPowerGivesEachNodeOneResult(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.add("n2", mac2, "")
	streamed, err := s.streamPower(&apipb.StreamPowerRequest{Nodes: []string{"n1", "n1"}, Action: "status"})
	if err != nil || len(streamed) != 1 || !strings.HasPrefix(streamed[0].Error, "the node has no BMC") {
		t.Errorf("the stream has %v, %v", streamed, err)
	}
	got := do(s, s.Power, &apipb.PowerRequest{Target: "n1", Action: "status"}).Nodes
	if len(got) != 1 || !strings.HasPrefix(got[0].Error, "the node has no BMC") {
		t.Errorf("without a deadline the answer has %v", got)
	}
}

func TestSomeSettingsOfANodeNeedMoreRights(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.become("node.set")
	s.must(try(s, s.SetNodes, &apipb.SetNodesRequest{Target: "n1", Boot: new("local")}))
	for right, req := range map[string]*apipb.SetNodesRequest{
		"token.create": {Target: "n1", Boot: new("provision")},
		"node.replace": {Target: "n1", Macs: new(mac2)},
		"node.power":   {Target: "n1", Bmc: &apipb.BMCChange{Url: new("")}},
	} {
		s.wantError(fmt.Sprint(req), try(s, s.SetNodes, req), call.Denied, right)
	}
}
