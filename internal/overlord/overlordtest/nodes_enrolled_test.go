package overlordtest_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/provision/wire"
)

// newSiteWithNode returns a site that speaks both protocols, and has the node m01.
func newSiteWithNode(t *testing.T) *overlordtest.Site {
	t.Helper()
	s := newOldSite(t, nil)
	s.Put("nodescripts/init/all/10-a", "#!/bin/sh\necho echo installing\n", 0o755)
	s.AddNode(&apipb.AddNodeRequest{Name: "m01", Hwaddr: overlordtest.MAC1})
	return s
}

func wantOldClientProvisioned(t *testing.T, s *overlordtest.Site) {
	t.Helper()
	if r := s.AskAsOldClient("", "init", "nodeid="+overlordtest.MAC1); string(r.Output) != "installing\n" {
		t.Errorf("by Perceus's protocol, the node prints %q", r.Output)
	}
}

func TestNoProtocolProvisionsAnEnrolledMachine(t *testing.T) {
	t.Parallel()
	s := newSiteWithNode(t)
	m := s.Metal(overlordtest.MAC1, "", nil)
	m.Boot()
	s.Enrol("m01", minion.Config{})
	s.Await(1)

	m.WantRefusal("the script", http.StatusForbidden, m.Script())
	m.WantRefusal("the token", http.StatusForbidden, m.Post("join", wire.Request{}))
	if text, shown := m.Boot(), s.Node("m01").Boot; !strings.Contains(text, "sanboot") || shown != "local" {
		t.Errorf("the node is shown with boot=%s, and boots with %q", shown, text)
	}
	if r := s.AskAsOldClient("", "init", "nodeid="+overlordtest.MAC1); len(r.Output) > 0 {
		t.Errorf("by Perceus's protocol, the node prints %q", r.Output)
	}

	overlordtest.Do(t, s.Conn.Nodes.SetNodes, &apipb.SetNodesRequest{Target: "m01", Boot: new("provision")})
	if text := m.Boot(); !strings.Contains(text, "is provisioned") {
		t.Errorf("after boot=provision, the node boots with %q", text)
	}
	wantOldClientProvisioned(t, s)
}

func TestDisklessNodeBootsAgain(t *testing.T) {
	t.Parallel()
	for name, provision := range map[string]func(*testing.T, *overlordtest.Site) minion.Config{
		"Perceus's protocol": func(t *testing.T, s *overlordtest.Site) minion.Config {
			wantOldClientProvisioned(t, s)
			return minion.Config{}
		},
		"without the boot's token": func(_ *testing.T, s *overlordtest.Site) minion.Config {
			m := s.Metal(overlordtest.MAC1, "", nil)
			m.Boot()
			m.Script()
			return minion.Config{}
		},
		"with the boot's token": func(t *testing.T, s *overlordtest.Site) minion.Config {
			m := s.Metal(overlordtest.MAC1, "", nil)
			m.Boot()
			var joining wire.Joining
			if err := json.Unmarshal(m.Post("join", wire.Request{}).Body, &joining); err != nil {
				t.Fatal(err)
			}
			token := filepath.Join(t.TempDir(), "token")
			if err := os.WriteFile(token, []byte(joining.Token), 0o600); err != nil {
				t.Fatal(err)
			}
			return minion.Config{TokenFile: token}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSiteWithNode(t)
			s.Enrol("m01", provision(t, s))
			s.Await(1)

			if shown := s.Node("m01").Boot; shown != "provision" {
				t.Errorf("the node is shown with boot=%s", shown)
			}
			wantOldClientProvisioned(t, s)
		})
	}
}
