package overlordtest_test

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/provision/bmc/bmctest"
)

// The password survives a restart, goes only to the address that it was given for, and is nowhere in the clear.
func TestBMCPassword(t *testing.T) {
	t.Parallel()
	s, b, other := newSite(t, nil), bmctest.Redfish(t, nil), bmctest.Redfish(t, nil)
	s.AddNode(&apipb.AddNodeRequest{Name: "n1", Hwaddr: overlordtest.MAC1})
	set := overlordtest.Do(t, s.Conn.Nodes.SetNodes, &apipb.SetNodesRequest{Target: "n1", Bmc: &apipb.BMCChange{Url: &b.URL, Pin: &b.Pin, User: new(bmctest.User), Password: new(bmctest.Password)}})
	s.Down()
	s.Up()
	off := &apipb.PowerRequest{Target: "n1", Action: "off"}
	if err := overlordtest.Try(t, s.Conn.NodeControl.Power, off); call.CodeOf(err) != call.Unconfirmed || b.Changes() != "" {
		t.Errorf("without a confirmation: %v, after the changes %q", err, b.Changes())
	}
	off.Confirmed = 1
	if r := overlordtest.Do(t, s.Conn.NodeControl.Power, off).Nodes[0]; r.Power != "off" || b.Changes() != "off" {
		t.Errorf("the result is %v, after the changes %q", r, b.Changes())
	}
	s.WantAudited("node.power", "n1 off: "+b.URL)
	s.WantAudited("node.power.result", "n1 off: the power is off")
	if text := fmt.Sprint(set, s.Node("n1"), s.Audited("node.set")); strings.Contains(text, "s3cret") {
		t.Errorf("the password is in %s", text)
	}
	longer := &apipb.BMCChange{Url: new(b.URL + bmctest.System + "?cipher=rsa")}
	overlordtest.Do(t, s.Conn.Nodes.SetNodes, &apipb.SetNodesRequest{Target: "n1", Bmc: longer})
	if r := overlordtest.Do(t, s.Conn.NodeControl.Power, off).Nodes[0]; r.Power != "off" {
		t.Errorf("with a path and an option, the result is %v", r)
	}
	overlordtest.Do(t, s.Conn.Nodes.SetNodes, &apipb.SetNodesRequest{Target: "n1", Bmc: &apipb.BMCChange{Url: &other.URL, Pin: &other.Pin}})
	if r := overlordtest.Do(t, s.Conn.NodeControl.Power, off).Nodes[0]; !strings.Contains(r.Error, "password is "+
		"not set") || other.Changes() != "" {
		t.Errorf("at a new address, the result is %v", r)
	}
	s.Down() // closing a file of SQLite would release the overlord's locks
	err := filepath.WalkDir(s.State, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if text, _ := os.ReadFile(path); bytes.Contains(text, []byte("s3cret")) {
				t.Errorf("the password is in %s", path)
			}
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// Released commands give this request 30 s.
func TestPowerAnswersBeforeItsDeadline(t *testing.T) {
	t.Parallel()
	s, hang := newSite(t, nil), make(chan struct{})
	for i, b := range []*bmctest.BMC{
		bmctest.Redfish(t, func(http.ResponseWriter, *http.Request) bool { <-hang; return false }),
		bmctest.Redfish(t, nil),
	} {
		name := fmt.Sprint("n", i)
		s.AddNode(&apipb.AddNodeRequest{Name: name, Hwaddr: []string{overlordtest.MAC1, overlordtest.MAC2}[i]})
		overlordtest.Do(t, s.Conn.Nodes.SetNodes, &apipb.SetNodesRequest{Target: name, Bmc: &apipb.BMCChange{
			Url: &b.URL, Pin: &b.Pin, User: new(bmctest.User), Password: new(bmctest.Password),
		}})
	}
	defer close(hang)
	limit := time.Second
	s.Until("the healthy node has its result", func() bool {
		limit *= 2
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		r, err := s.Conn.NodeControl.Power(ctx, &apipb.PowerRequest{Target: "n*", Action: "status"})
		return err == nil && r.Nodes[0].Error != "" && r.Nodes[1].Power == "on"
	})
}
