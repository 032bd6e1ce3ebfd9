package overlordtest_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"go.yaml.in/yaml/v3"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/client"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/provision/wire"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// policed starts an overlord that provisions, approves all new nodes, and has a policy.
func policed(t *testing.T, lines string) *overlordtest.Site {
	t.Helper()
	cfg := fleettest.Config()
	if err := yaml.Unmarshal([]byte("{enabled: true, listen: '127.0.0.1:0', approve: all}"), &cfg.Provision); err != nil {
		t.Fatal(err)
	}
	cfg.Policy = filepath.Join(t.TempDir(), "policy.yaml")
	if err := os.WriteFile(cfg.Policy, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	return &overlordtest.Site{Fleet: fleettest.Start(t, cfg)}
}

func allow(operator, methods string) string {
	return fmt.Sprintf("- {operators: '%s', methods: '%s', targets: '*'}\n", operator, methods)
}

// dial connects as an operator.
func dial(t *testing.T, f *fleettest.Fleet, name string) *client.Conn {
	t.Helper()
	conn, err := client.Dial(t.Context(), overlordtest.LogIn(t, f, name, f.Address))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// enrols reports whether a new key gets a certificate at once.
func enrols(s *overlordtest.Site, role pki.Role, name, token string) bool {
	s.T.Helper()
	key, err := pki.NewKey()
	if err != nil {
		s.T.Fatal(err)
	}
	csr, err := pki.NewRequest(pki.Identity{Role: role, Name: name}, key)
	if err != nil {
		s.T.Fatal(err)
	}
	resp, err := apipbconnect.NewEnrolServiceClient(overlordtest.HTTPClient(s.Fleet, nil), "https://"+s.Address).Request(s.T.Context(),
		&apipb.EnrolRequest{Csr: csr, Role: string(role), Token: token})
	return err == nil && resp.State == apipb.EnrolResponse_GRANTED
}

// joinToken boots until the machine has a new join token.
func joinToken(m *overlordtest.Metal) string {
	m.Site.T.Helper()
	m.Site.Until("the node gets a nonce", func() bool { return strings.Contains(m.Boot(), "nonce") })
	var j wire.Joining
	if a := m.Post("join", wire.Request{}); json.Unmarshal(a.Body, &j) != nil || j.Token == "" {
		m.Site.T.Fatalf("join: %v", a)
	}
	return j.Token
}

func TestRevokedNodeStaysOut(t *testing.T) {
	t.Parallel()
	s := policed(t, "[]")
	m := s.Metal(overlordtest.MAC1, "", nil)
	for boot := range 2 { // the second boot replaces the first one's certificate
		if !enrols(s, pki.Minion, "n0000", joinToken(m)) || s.Node("n0000").ApprovedMs == 0 {
			t.Fatalf("boot %d did not enrol, or cost the approval", boot)
		}
	}
	spare := joinToken(m)
	overlordtest.Do(t, s.Conn.Admin.RevokeCert, &apipb.RevokeCertRequest{Name: "n0000"})
	if enrols(s, pki.Minion, "n0000", spare) || s.Node("n0000").ApprovedMs != 0 || strings.Contains(m.Boot(), "nonce") {
		t.Fatal("the revoked node is back, or still approved")
	}
	s.Approve("n0000")
	if !enrols(s, pki.Minion, "n0000", joinToken(m)) {
		t.Fatal("it stays out after a new approval")
	}
	overlordtest.Do(t, s.Conn.Admin.RevokeCert, &apipb.RevokeCertRequest{Name: "n0000"})
	overlordtest.Do(t, s.Conn.Nodes.DeleteNodes, &apipb.DeleteNodesRequest{Target: "n0000"})
	if strings.Contains(m.Boot(), "nonce") {
		t.Error("a rule approved it again once its node was deleted")
	}
}

func TestOldTokenDoesNotUndoARevocation(t *testing.T) {
	t.Parallel()
	s := policed(t, "[]")
	token := func() string {
		return overlordtest.Do(t, s.Conn.Admin.CreateToken, &apipb.CreateTokenRequest{Name: "web*", Uses: 9, Replace: true}).Token
	}
	old, made := token(), time.Now()
	first := enrols(s, pki.Minion, "web1", old)
	s.Until("the store's clock has moved", func() bool { return time.Since(made) > time.Millisecond })
	overlordtest.Do(t, s.Conn.Admin.RevokeCert, &apipb.RevokeCertRequest{Name: "web1"})
	got := []bool{first, enrols(s, pki.Minion, "web1", old), enrols(s, pki.Minion, "web2", old), enrols(s, pki.Minion, "web1", token()), enrols(s, pki.Minion, "web1", old)}
	if want := []bool{true, false, true, true, false}; !slices.Equal(got, want) {
		t.Errorf("enrolled: %v; want %v", got, want)
	}
}

// registerOperator returns the certificate of an operator who logged in with a token.
func registerOperator(t *testing.T, s *overlordtest.Site, name string) *tls.Certificate {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	token := overlordtest.Do(t, s.Conn.Admin.AddOperator, &apipb.AddOperatorRequest{Name: name}).Token
	g, err := enrol.Ask(t.Context(), enrol.Options{Address: s.Address, Pin: s.Pin, Identity: pki.Identity{Role: pki.Operator, Name: name}, Key: key, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{g.Chain[0].Raw}, PrivateKey: key}
}

// An operator makes tokens as fast as he can while he is revoked. None outlives him, nor does an
// approval that no boot has used, or his request for another key.
func TestRevokedOperatorLeavesNothing(t *testing.T) {
	t.Parallel()
	s := policed(t, allow("bob", "token.*,node.*"))
	bob := registerOperator(t, s, "bob")
	nodes, admin := apipbconnect.NewNodeServiceClient(overlordtest.HTTPClient(s.Fleet, bob), "https://"+s.Address), adminOf(s.Fleet, bob)
	overlordtest.Do(t, nodes.AddNode, &apipb.AddNodeRequest{Name: "running", Hwaddr: overlordtest.MAC1})
	overlordtest.Do(t, nodes.AddNode, &apipb.AddNodeRequest{Name: "unused", Hwaddr: overlordtest.MAC2})
	enrols(s, pki.Operator, "bob", "")
	joinToken(s.Metal(overlordtest.MAC1, "", nil))
	var made atomic.Int64
	var flood sync.WaitGroup
	for range 8 {
		flood.Go(func() {
			for overlordtest.Try(t, admin.CreateToken, &apipb.CreateTokenRequest{Name: "web*"}) == nil {
				made.Add(1)
			}
		})
	}
	s.Until("bob makes tokens", func() bool { return made.Load() > 10 })
	overlordtest.Do(t, s.Conn.Admin.RevokeCert, &apipb.RevokeCertRequest{Name: "bob", Role: "operator"})
	flood.Wait()
	if slices.ContainsFunc(overlordtest.Do(t, s.Conn.Admin.Tokens, &apipb.TokensRequest{}).Tokens, func(k *apipb.Token) bool { return k.CreatedBy == "operator/bob" }) {
		t.Error("a token of his is left")
	}
	if s.Node("unused").ApprovedMs != 0 || s.Node("running").ApprovedMs == 0 {
		t.Errorf("want only the running node approved: %v, %v", s.Node("unused"), s.Node("running"))
	}
	if p := overlordtest.Do(t, s.Conn.Admin.Certs, &apipb.CertsRequest{PendingOnly: true}).Pending; len(p) != 1 || !p[0].Rejected {
		t.Errorf("his request is not rejected: %v", p)
	}
}

func TestRevokedOperatorsStreamEnds(t *testing.T) {
	t.Parallel()
	s := policed(t, "[]")
	ctx, stop := context.WithTimeout(t.Context(), wait.Patience)
	defer stop()
	events := apipbconnect.NewEventServiceClient(overlordtest.HTTPClient(s.Fleet, registerOperator(t, s, "bob")), "https://"+s.Address)
	stream, err := events.Events(ctx, &apipb.EventsRequest{Follow: true})
	if err != nil || !stream.Receive() {
		t.Fatal("no stream:", err)
	}
	defer stream.Close()
	began := time.Now()
	overlordtest.Do(t, s.Conn.Admin.RevokeCert, &apipb.RevokeCertRequest{Name: "bob", Role: "operator"})
	for stream.Receive() {
	}
	if ctx.Err() != nil || stream.Err() == nil {
		t.Errorf("the stream ended with %v", stream.Err())
	}
	wait.Promise(t, "a revoked operator's stream ends", time.Since(began), 2*time.Second)
}

func TestStreamEndsWithItsLastCertificate(t *testing.T) {
	t.Parallel()
	s := policed(t, "[]")
	ctx, stop := context.WithTimeout(t.Context(), 2*wait.Patience)
	defer stop()
	root := overlordtest.ReadAuthority(t, s.Fleet, "root")
	var stream *connect.ServerStreamForClient[apipb.EventsResponse]
	s.Until("a stream begins before its certificate ends", func() bool {
		cert := overlordtest.Mint(t, root, root, "dominion://operator/bob", 4*time.Second)
		var err error
		stream, err = apipbconnect.NewEventServiceClient(overlordtest.HTTPClient(s.Fleet, &cert), "https://"+s.Address).Events(ctx, &apipb.EventsRequest{Follow: true})
		return err == nil && stream.Receive()
	})
	defer stream.Close()
	for stream.Receive() {
	}
	if ctx.Err() != nil {
		t.Error("the stream outlived its certificate")
	}
}

func TestNodesChangeNoGroupAndNoName(t *testing.T) {
	t.Parallel()
	s := policed(t, allow("all", "*")+allow("nodes", "node.*,token.create"))
	overlordtest.Do(t, s.Conn.Nodes.AddNode, &apipb.AddNodeRequest{Name: "prod1", Hwaddr: overlordtest.MAC1, Group: "secure"})
	overlordtest.Do(t, s.Conn.Nodes.AddNode, &apipb.AddNodeRequest{Name: "other", Hwaddr: overlordtest.MAC2})
	all, nodes := dial(t, s.Fleet, "all").Nodes, dial(t, s.Fleet, "nodes").Nodes
	for what, err := range map[string]error{
		"boot=provision":    overlordtest.Try(t, all.SetNodes, &apipb.SetNodesRequest{Target: "prod1", Boot: new("provision")}),
		"group=web":         overlordtest.Try(t, nodes.SetNodes, &apipb.SetNodesRequest{Target: "prod1", Group: new("web")}),
		"group=":            overlordtest.Try(t, nodes.SetNodes, &apipb.SetNodesRequest{Target: "prod1", Group: new("")}),
		"add into a group":  overlordtest.Try(t, nodes.AddNode, &apipb.AddNodeRequest{Name: "prod2", Hwaddr: "52:54:00:00:00:03", Group: "web"}),
		"delete a member":   overlordtest.Try(t, nodes.DeleteNodes, &apipb.DeleteNodesRequest{Target: "prod1"}),
		"replace by member": overlordtest.Try(t, nodes.ReplaceNode, &apipb.ReplaceNodeRequest{Name: "other", By: "prod1"}),
	} {
		if call.CodeOf(err) != call.Denied {
			t.Errorf("%s: %v; want denied", what, err)
		}
	}
	if got := s.Audited("denied"); len(got) != 6 {
		t.Errorf("on the audit log: %q", got)
	}
}

func TestPrimaryGroupRemovesOnlyWhatItAdded(t *testing.T) {
	t.Parallel()
	s := policed(t, "[]")
	for i, name := range []string{"after", "before", "only"} {
		overlordtest.Do(t, s.Conn.Nodes.AddNode, &apipb.AddNodeRequest{Name: name, Hwaddr: fmt.Sprintf("52:54:00:00:00:1%d", i)})
	}
	overlordtest.Do(t, s.Conn.Fleet.SetGroup, &apipb.SetGroupRequest{Name: "secure", Members: "before"})
	overlordtest.Do(t, s.Conn.Nodes.SetNodes, &apipb.SetNodesRequest{Target: "*", Group: new("secure")})
	overlordtest.Do(t, s.Conn.Fleet.SetGroup, &apipb.SetGroupRequest{Name: "secure", Members: "after", Mode: apipb.SetGroupRequest_ADD})
	overlordtest.Do(t, s.Conn.Nodes.SetNodes, &apipb.SetNodesRequest{Target: "*", Group: new("")})
	if got := overlordtest.Do(t, s.Conn.Fleet.Groups, &apipb.GroupsRequest{Name: "secure"}).Groups[0].Members; got != "after,before" {
		t.Errorf("members: %q; want after,before", got)
	}
}
