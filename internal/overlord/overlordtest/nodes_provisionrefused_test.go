package overlordtest_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/provision/wire"
	"dominion/internal/testing/fleettest"
	"dominion/internal/trust/pki"
)

// minionCertificate returns the certificate that a minion of the fleet has on disk.
func minionCertificate(s *overlordtest.Site, m *fleettest.Minion) *tls.Certificate {
	s.T.Helper()
	var chain []byte
	s.Until("the minion has its certificate", func() bool {
		found, _ := filepath.Glob(filepath.Join(m.State, "certs", "*.crt"))
		if len(found) == 0 {
			return false
		}
		b, err := os.ReadFile(found[0])
		chain = b
		return err == nil
	})
	key, err := os.ReadFile(filepath.Join(m.State, "minion.key"))
	if err != nil {
		s.T.Fatal(err)
	}
	c, err := tls.X509KeyPair(chain, key)
	if err != nil {
		s.T.Fatal(err)
	}
	return &c
}

// Nobody gets a script, a token or a file of a boot but the node that boots.
func TestProvisionRefusesEverybodyElse(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.Put("nodescripts/init/all/10-x", "#!/bin/sh\necho secret\n", 0o755)
	s.Put("vnfs/v/image", "secret", 0o644)
	one, two := s.Booted(overlordtest.MAC1, "127.0.0.2"), s.Booted(overlordtest.MAC2, "127.0.0.3")
	ask := func(what, why string, m *overlordtest.Metal) {
		t.Helper()
		m.WantRefusal(what+": script", 403, m.Post("script", wire.Request{State: "init"}))
		m.WantRefusal(what+": join", 403, m.Post("join", wire.Request{}))
		m.WantRefusal(what+": result", 403, m.Post("result", wire.Request{State: "init"}))
		m.WantRefusal(what+": file", 403, m.File(http.MethodGet, "vnfs/v/image", nil))
		head := m.File(http.MethodHead, "vnfs/v/image", nil)
		m.WantRefusal(what+": head", 403, overlordtest.Answer{Status: head.Status, Header: head.Header, Body: []byte(`{"code":"x","detail":"y"}`)})
		s.WantAudited("denied", why)
	}
	thief := s.Metal(overlordtest.MAC1, "127.0.0.4", nil)
	ask("without a nonce", "node.script: without a nonce", thief)
	thief.Nonce = strings.Repeat("0", 64)
	ask("with an invented nonce", "node.join: the nonce is unknown, or was withdrawn", thief)
	thief.Nonce = one.Nonce
	ask("from another address", "address/127.0.0.4 n0000 node.script: the nonce was given to 127.0.0.2", thief)
	s.WantAudited("denied", "node.file: vnfs/v/image: the nonce was given to 127.0.0.2")

	other := s.Metal(overlordtest.MAC1, "127.0.0.3", nil)
	other.Nonce = two.Nonce
	ask("with another node's nonce", "n0001 node.script: the nonce belongs to another MAC address", other)

	old := one.Nonce
	s.Until("a newer nonce is given", func() bool { one.Boot(); return one.Nonce != old })
	withdrawn := s.Metal(overlordtest.MAC1, "127.0.0.2", nil)
	withdrawn.Nonce = old
	ask("with a withdrawn nonce", "the nonce is unknown, or was withdrawn", withdrawn)

	if a := one.Post("script", wire.Request{State: "init"}); a.Status != 200 || string(a.Body) != "secret\n" {
		t.Errorf("the node itself gets %v", a)
	}
	set := func(change *apipb.SetNodesRequest) {
		t.Helper()
		change.Target = "n0000"
		if _, err := s.Conn.Nodes.SetNodes(t.Context(), change); err != nil {
			t.Fatal(err)
		}
	}
	set(&apipb.SetNodesRequest{Boot: new("local")})
	ask("set to boot from its disk", "the nonce is unknown, or was withdrawn", one)
	set(&apipb.SetNodesRequest{Boot: new("provision")})
	ask("set to provision again", "the nonce is unknown, or was withdrawn", one)
	if _, err := s.Conn.Nodes.DeleteNodes(t.Context(), &apipb.DeleteNodesRequest{Target: "n0001"}); err != nil {
		t.Fatal(err)
	}
	ask("deleted", "the nonce is unknown, or was withdrawn", two)
}

// What is no request gets nothing either, and says what is wrong.
func TestProvisionRefusesWhatIsMalformed(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	m := s.Booted(overlordtest.MAC1, "")
	post := func(what, body string) overlordtest.Answer {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+s.Address+wire.Path+what, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		return m.Do(req)
	}
	for name, body := range map[string]string{
		"empty": "", "no JSON": "hello", "two": `{} {}`, "an array": `[]`, "no address": `{"state":"init"}`, "no state": `{"hwaddr":["52:54:00:00:00:01"]}`,
		"an address of a group": `{"hwaddr":["01:54:00:00:00:01"],"state":"init"}`, "a path for a state": `{"hwaddr":["52:54:00:00:00:01"],"state":"../init"}`,
		"a short nonce": `{"hwaddr":["52:54:00:00:00:01"],"state":"init","nonce":"00"}`, "too large": `{"state":"` + strings.Repeat("x", 70<<10) + `"}`,
		"not UTF-8": "{\"state\":\"\xff\"}", "a number for a state": `{"hwaddr":[],"state":1}`,
	} {
		m.WantRefusal(name, 400, post("script", body))
	}
	m.WantRefusal("an exit out of bounds", 400, post("result", `{"hwaddr":["52:54:00:00:00:01"],"state":"init","exit":256}`))
	for _, x := range []struct {
		method, path string
		want         int
	}{{"GET", "script", 405}, {"POST", "files/x", 405}, {"POST", "nosuch", 404}, {"PUT", "files/x", 405}, {"DELETE", "files/x", 405}} {
		req, err := http.NewRequestWithContext(t.Context(), x.method, "https://"+s.Address+wire.Path+x.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if a := m.Do(req); a.Status != x.want {
			t.Errorf("%s %s: %v; want %d", x.method, x.path, a, x.want)
		}
	}
	for _, mac := range []string{"", "x", "01:00:00:00:00:00", "00:00:00:00:00:00", "52:54:00:00:00:01:02", "52:54:00:00:00:0g", "5254.0000.001"} {
		resp, err := m.Plain.Get("http://" + s.BootAddress() + "/boot/ipxe?mac=" + mac)
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != 400 {
			t.Errorf("boot of %q: %d", mac, resp.StatusCode)
		}
	}
}

// In every state but init a node shows the certificate of its minion, and
// nothing else opens that state.
func TestProvisionInOtherStatesTakesTheMinionsCertificate(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(c *settings.ProvisionConfig) { c.States = []string{"init", "ready", "halt"} })
	s.Put("nodescripts/ready/all/10-x", "#!/bin/sh\necho ready $NODENAME\n", 0o755)
	s.Put("nodescripts/other/all/10-x", "#!/bin/sh\necho other\n", 0o755)
	s.Put("vnfs/v/image", "secret", 0o644)
	if _, err := s.Conn.Nodes.AddNode(t.Context(), &apipb.AddNodeRequest{Hwaddr: overlordtest.MAC1, Name: "m01"}); err != nil {
		t.Fatal(err)
	}
	enrolled, foreign := s.Enrol("m01", minion.Config{}), s.Enrol("m02", minion.Config{})
	s.Await(2)
	overlordtest.Do(t, s.Conn.Nodes.SetNodes, &apipb.SetNodesRequest{Target: "m01", Boot: new("provision")})
	nobody, booting := s.Metal(overlordtest.MAC1, "127.0.0.2", nil), s.Metal(overlordtest.MAC1, "127.0.0.2", nil)
	if booting.Boot(); booting.Nonce == "" {
		t.Fatal("no nonce")
	}
	m := s.Metal(overlordtest.MAC1, "", minionCertificate(s, enrolled))
	if a := m.Post("script", wire.Request{State: "ready"}); a.Status != 200 || string(a.Body) != "ready m01\n" || a.Header.Get("Dominion-Node") != "m01" {
		t.Fatalf("the node gets %v", a)
	}
	if a := m.File(http.MethodGet, "vnfs/v/image", nil); a.Status != 200 || string(a.Body) != "secret" {
		t.Errorf("the node gets the file as %v", a)
	}
	if a := m.Post("result", wire.Request{State: "ready", Exit: 7}); a.Status != 204 {
		t.Errorf("result: %v", a)
	}
	if n := s.Node("m01"); n.State != "ready" || n.EndedExit != 7 {
		t.Errorf("node is %v", n)
	}
	s.WantAudited("node.script", "node/m01 m01 ready to 127.0.0.1, 10 bytes; ready/all/10-x ")

	nobody.WantRefusal("nobody in ready", 403, nobody.Post("script", wire.Request{State: "ready"}))
	s.WantAudited("denied", "node.script: without a certificate")
	booting.WantRefusal("a nonce in ready", 403, booting.Post("script", wire.Request{State: "ready"}))
	booting.WantRefusal("a nonce for a result in ready", 403, booting.Post("result", wire.Request{State: "ready"}))
	m.WantRefusal("a certificate in init", 403, m.Post("script", wire.Request{State: "init"}))
	m.WantRefusal("a certificate for a token", 403, m.Post("join", wire.Request{}))
	m.WantRefusal("a state outside the list", 404, m.Post("script", wire.Request{State: "other"}))
	s.WantAudited("denied", `node.script: there is no state "other" here; there are init, ready, halt`)
	nobody.WantRefusal("a state outside the list for nobody", 403, nobody.Post("script", wire.Request{State: "other"}))
	booting.WantRefusal("a state outside the list with a nonce", 403, booting.Post("script", wire.Request{State: "other"}))
	x := s.Metal(overlordtest.MAC1, "", minionCertificate(s, foreign))
	x.WantRefusal("another machine's certificate", 403, x.Post("script", wire.Request{State: "ready"}))
	x.WantRefusal("another machine's certificate", 403, x.File(http.MethodGet, "vnfs/v/image", nil))
	s.WantAudited("denied", "m02 node.script: no node has this name")

	root, issuing := overlordtest.ReadAuthority(t, s.Fleet, "root"), overlordtest.ReadAuthority(t, s.Fleet, "issuing")
	for role, ca := range map[string]*pki.Authority{"operator": root, "overlord": root} {
		c := overlordtest.Mint(t, ca, root, "dominion://"+role+"/m01")
		y := s.Metal(overlordtest.MAC1, "", &c)
		y.WantRefusal("the name as "+role, 403, y.Post("script", wire.Request{State: "ready"}))
	}
	c := overlordtest.Mint(t, issuing, root, "dominion://minion/m01", -1)
	y := s.Metal(overlordtest.MAC1, "", &c)
	y.WantRefusal("a certificate that has ended", 403, y.Post("script", wire.Request{State: "ready"}))

	if _, err := s.Conn.Admin.RevokeCert(t.Context(), &apipb.RevokeCertRequest{Name: "m01", Reason: "stolen"}); err != nil {
		t.Fatal(err)
	}
	m.WantRefusal("revoked", 403, m.Post("script", wire.Request{State: "ready"}))
	s.WantAudited("denied", "the certificate of minion/m01 was revoked: stolen")
}

// A server that shows a minion's certificate is refused, although the root is
// the same: that is why clients look at the role.
func TestProvisionClientRefusesAMinionAsServer(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	enrolled := s.Enrol("m01", minion.Config{})
	s.Await(1)
	c := minionCertificate(s, enrolled)
	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*c}})
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(200) })}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(ln) }()
	t.Cleanup(func() { srv.Close(); <-done })
	m := s.Metal(overlordtest.MAC1, "", nil)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+ln.Addr().String()+wire.Path+"script", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := m.Secure.Do(req)
	if err == nil {
		resp.Body.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "overlord") {
		t.Errorf("a minion passes for an overlord: %v", err)
	}
}

// The socket of the host's root is no way round.
func TestProvisionNotOverTheSocket(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	tr := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(s.State, "overlord.sock"))
	}}
	defer tr.CloseIdleConnections()
	resp, err := (&http.Client{Transport: tr}).Post("http://x"+wire.Path+"script", "application/json", strings.NewReader(`{"hwaddr":["52:54:00:00:00:01"],"state":"ready"}`))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != 403 {
		t.Errorf("over the socket: %d", resp.StatusCode)
	}
}
