package overlordtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest/night"
)

const mac3, mac4 = "52:54:00:00:00:03", "52:54:00:00:00:04"

// importNodes returns a line for each node.
func importNodes(t *testing.T, s *overlordtest.Site, dry bool, nodes ...*apipb.NodeImport) string {
	t.Helper()
	var b strings.Builder
	for _, r := range overlordtest.Do(t, s.Conn.NodeControl.ImportNodes, &apipb.ImportNodesRequest{Nodes: nodes, DryRun: dry}).Nodes {
		fmt.Fprintln(&b, r.Node.Name, r.Outcome, r.Changes)
	}
	return b.String()
}

func TestImportNodes(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.AddNode(&apipb.AddNodeRequest{Name: "a", Hwaddr: overlordtest.MAC1})
	s.AddNode(&apipb.AddNodeRequest{Name: "b", Hwaddr: overlordtest.MAC2})
	login := &apipb.BMCChange{Url: new("ipmi://{name}.invalid"), User: new("u"), Password: new("hunter2")}
	rows := []*apipb.NodeImport{
		{Macs: []string{mac3}, Group: new("web"), Boot: new("provision")},
		{Name: "A", Macs: []string{overlordtest.MAC2}, Bmc: login}, // a and b swap their cards
		{Name: "b", Macs: []string{overlordtest.MAC1}, Ip: new("192.0.2.2")},
		{Name: "n0000", Macs: []string{mac4, "5254.0000.0005"}, Boot: new("local")},
	}
	const want = "n0001 added []\na changed [mac=" + overlordtest.MAC2 + " bmc=ipmi://a.invalid bmc_user=u bmc_password=***]\nb changed [mac=" + overlordtest.MAC1 + " ip=192.0.2.2]\nn0000 added []\n"
	for _, dry := range []bool{true, false} {
		if s.Node("a").Hwaddr != overlordtest.MAC1 || len(overlordtest.Do(t, s.Conn.Fleet.Groups, &apipb.GroupsRequest{}).Groups) != 0 {
			t.Error("a dry run has changed something")
		}
		if got := importNodes(t, s, dry, rows...); got != want {
			t.Errorf("dry run %t:\n%swant:\n%s", dry, got, want)
		}
	}
	if got := importNodes(t, s, false, rows...); strings.Count(got, "unchanged") != len(rows) {
		t.Errorf("a second import:\n%s", got)
	}
	if a, web, found := s.Node(overlordtest.MAC2), s.Node("@web"), s.Node("52:54:00:00:00:05"); a.Name != "a" || !a.BmcHasPassword || web.Name != "n0001" || found.Name != "n0000" {
		t.Errorf("the nodes are %v, %v and %v", a, web, found)
	}
	s.WantAudited("node.add", "n0001 imported: mac="+mac3+" group=web")

	err := overlordtest.Try(t, s.Conn.NodeControl.ImportNodes, &apipb.ImportNodesRequest{Nodes: []*apipb.NodeImport{
		{Name: "good", Macs: []string{"52:54:00:00:01:01"}},
		{Name: "c", Macs: []string{overlordtest.MAC1}, Origin: "f.csv:2"},
		{Name: "d"},
		{Name: "good", Macs: []string{"52:54:00:00:01:02"}},
		{Name: "e", Macs: []string{"52:54:00:00:01:01"}},
		{Name: "a", Ip: new("192.0.2.2")},
		{Macs: []string{"x"}},
	}})
	for _, text := range []string{
		`f.csv:2: node "b" already has the MAC`, "entry 3: a new node needs a MAC", `entry 4: node "good" is also defined in entry 1`, `entry 5: node "good" already has`,
		`entry 6: node "b" already has the address`, "entry 7: not a MAC address",
	} {
		if call.CodeOf(err) != call.Invalid || !strings.Contains(err.Error(), text) {
			t.Errorf("the error lacks %q: %v", text, err)
		}
	}
	if n := len(overlordtest.Do(t, s.Conn.Nodes.Nodes, &apipb.NodesRequest{}).Nodes); n != 4 {
		t.Errorf("a refused import leaves %d nodes", n)
	}
}

func TestImportManyNodes(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	rows := make([]*apipb.NodeImport, night.Or(300, 10_000))
	for i := range rows {
		rows[i] = &apipb.NodeImport{Macs: []string{fmt.Sprintf("5254.0000.%04x", i), fmt.Sprintf("5254.0001.%04x", i)}, Group: new(fmt.Sprint("rack", i/40))}
		rows[i].Boot = new("provision")
	}
	for _, outcome := range []string{"added", "unchanged"} {
		began := time.Now()
		if n := strings.Count(importNodes(t, s, false, rows...), outcome); n != len(rows) {
			t.Errorf("%d of %d nodes are %s", n, len(rows), outcome)
		}
		t.Logf("%d nodes %s in %s", len(rows), outcome, time.Since(began))
	}
}

func TestSecondCardEverywhere(t *testing.T) {
	t.Parallel()
	top := newOldSite(t, nil)
	sub := newSiteBelow(t, top, top, "sub")
	top.Put("vnfs/v/image", "from above", 0o644)
	top.Put("nodescripts/init/all/10-a", "#!/bin/sh\necho echo $NODENAME $NODEID\n", 0o755)
	for _, s := range []*overlordtest.Site{top, sub} {
		s.AddNode(&apipb.AddNodeRequest{Name: "n1", Hwaddr: overlordtest.MAC1 + "," + overlordtest.MAC2})
	}
	top.AskAsOldClient("127.0.0.2", "init", "nodeid="+overlordtest.MAC2)
	top.WantAudited("node.script", "n1 init to 127.0.0.2 over the old protocol as "+overlordtest.MAC2)
	m := sub.Metal(overlordtest.MAC2, "", nil)
	m.Boot()
	if a := m.File("GET", "vnfs/v/image", nil); string(a.Body) != "from above" {
		t.Errorf("below a sub-overlord, the second card gets %v", a)
	}
	sub.Until("the download is counted", func() bool {
		boots := overlordtest.Do(t, sub.Conn.NodeControl.Boots, &apipb.BootsRequest{}).Boots
		return len(boots) == 1 && boots[0].TotalBytes == uint64(len("from above"))
	})
}
