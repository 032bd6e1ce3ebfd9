package overlordtest_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/provision/wire"
	"dominion/internal/testing/fleettest"
)

// newSite starts an overlord that provisions; change may say how.
func newSite(t testing.TB, change func(*settings.ProvisionConfig)) *overlordtest.Site {
	t.Helper()
	s := &overlordtest.Site{Statedir: filepath.Join(t.TempDir(), "perceus")}
	cfg := fleettest.Config()
	cfg.Provision = settings.ProvisionConfig{Enabled: true, Statedir: s.Statedir, Listen: "127.0.0.1:0"}
	if change != nil {
		change(&cfg.Provision)
	}
	s.Statedir = cfg.Provision.Statedir
	s.Fleet = fleettest.Start(t, cfg)
	return s
}

func sumOf(text string) [32]byte { return sha256.Sum256([]byte(text)) }

func digestOf(b []byte) string {
	sum := sha256.Sum256(b)
	return "sha-256=" + base64.StdEncoding.EncodeToString(sum[:])
}

// A bare machine becomes an enrolled minion: held, approved, a nonce by its
// boot script, the script, a token, its result; and all of it is on the log.
func TestProvisionFromBareMetalToMinion(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.Put("nodescripts/init/all/10-hello", "#!/bin/sh\necho echo hello $NODENAME $NODEID $IPADDR $ENABLED $VNFSMASTER\n", 0o755)
	m := s.Metal(overlordtest.MAC1, "", nil)
	if text := m.Boot(); !strings.HasPrefix(text, "#!ipxe\n") || strings.Contains(text, "nonce") || strings.Contains(text, "n0000") {
		t.Fatalf("a node that is not approved boots with %q", text)
	}
	n := s.Node("n0000")
	if n.Hwaddr != overlordtest.MAC1 || n.ApprovedMs != 0 || n.ContactMs == 0 || n.Address != "127.0.0.1" {
		t.Fatalf("node is %v", n)
	}
	s.Approve("n0000")
	if text := m.Boot(); m.Nonce == "" || !strings.Contains(text, "dominion.pin="+s.Pin) || !strings.Contains(text, "dominion.server="+s.Address) {
		t.Fatalf("an approved node boots with %q", text)
	}
	script := m.Post("script", wire.Request{State: "init"})
	const want = "echo hello n0000 52:54:00:00:00:01 127.0.0.1 1 127.0.0.1\n"
	if script.Status != http.StatusOK || string(script.Body) != want || script.Header.Get("Digest") != digestOf(script.Body) ||
		script.Header.Get("Dominion-Node") != "n0000" || script.Header.Get("Content-Type") != "text/x-shellscript" || script.Header.Get("Content-Length") != fmt.Sprint(len(want)) {
		t.Fatalf("script is %v with %v", script, script.Header)
	}
	s.Down() // the boot goes on where it was
	s.Up()
	joined := m.Post("join", wire.Request{})
	var j wire.Joining
	if err := json.Unmarshal(joined.Body, &j); err != nil || j.Name != "n0000" || j.Pin != s.Pin || !slices.Equal(j.Overlords, []string{s.Address}) {
		t.Fatalf("join is %v: %v", joined, err)
	}
	if again := m.Post("join", wire.Request{}); again.Status != http.StatusConflict {
		t.Errorf("a second token of one boot: %v", again)
	}
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(j.Token), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Enrol(j.Name, minion.Config{TokenFile: token})
	s.Await(1)
	if left := certificateLife(s, "n0000"); left > 48*time.Hour || left < 47*time.Hour {
		t.Errorf("the certificate of a node that gets another one at each boot lives %s", left)
	}
	if late := m.Post("script", wire.Request{State: "init"}); late.Status != http.StatusForbidden {
		t.Errorf("a nonce whose token was used gives %v", late)
	}
	if r := m.Post("result", wire.Request{State: "init", Digest: script.Header.Get("Digest"), Exit: 3, TookMS: 1500, Detail: "so so"}); r.Status != http.StatusNoContent {
		t.Errorf("result: %v", r)
	}
	n = s.Node("n0000")
	if n.State != "init" || n.EndedExit != 3 || n.EndedState != "init" || n.EndedTookMs != 1500 || n.EndedDetail != "so so" || n.BootUntilMs != 0 {
		t.Errorf("node is %v", n)
	}
	checkLog(s, m.Nonce, j.Token)
}

// certificateLife returns how long the certificate of a machine that just enrolled will live.
func certificateLife(s *overlordtest.Site, machine string) time.Duration {
	s.T.Helper()
	for _, r := range s.Audited("enrolled") {
		_, rest, _ := strings.Cut(r, ", until ")
		until, err := time.Parse(time.RFC3339, strings.SplitN(rest, ",", 2)[0])
		if err == nil && strings.Contains(r, "minion/"+machine+" ") {
			return time.Until(until)
		}
	}
	s.T.Fatalf("%s did not enrol: %q", machine, s.Audited("enrolled"))
	return 0
}

// checkLog looks for the records of one machine's way, and for secrets in them.
func checkLog(s *overlordtest.Site, secrets ...string) {
	s.T.Helper()
	for action, text := range map[string]string{
		"node.create": "address/127.0.0.1 n0000 " + overlordtest.MAC1 + "; held for approval", "node.approve": "local/root n0000",
		"node.boot": "n0000 " + overlordtest.MAC1 + " boots from 127.0.0.1", "node.script": "node/n0000 n0000 init to 127.0.0.1, 57 bytes; init/all/10-hello ",
		"node.join": "node/n0000 n0000 token/", "node.result": "exit 3 after 1500 ms", "enrolled": "n0000",
		"denied": "node.join: the token of this boot was given",
	} {
		s.WantAudited(action, text)
	}
	s.WantAudited("denied", "node.script: the nonce was used")
	for _, action := range []string{"node.boot", "node.script", "node.join", "node.result", "denied"} {
		for _, r := range s.Audited(action) {
			for _, secret := range secrets {
				if strings.Contains(r, secret) {
					s.T.Errorf("a secret is on the log: %s", r)
				}
			}
		}
	}
}
