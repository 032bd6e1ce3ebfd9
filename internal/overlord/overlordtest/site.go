package overlordtest

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// Site is an overlord that provisions.
type Site struct {
	*fleettest.Fleet
	Statedir string
	Metrics  string // address of its metrics; empty: none
}

// Put writes a file below the directory of node scripts and files.
func (s *Site) Put(name, text string, mode os.FileMode) {
	s.T.Helper()
	path := filepath.Join(s.Statedir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		s.T.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		s.T.Fatal(err)
	}
}

// BootAddress returns the address that serves /boot.
func (s *Site) BootAddress() string {
	s.T.Helper()
	b, err := os.ReadFile(filepath.Join(s.State, "boot_address"))
	if err != nil {
		s.T.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

// Metal makes a machine; from is its address, empty: any of loopback. It may
// show a certificate.
func (s *Site) Metal(hwaddr, from string, cert *tls.Certificate) *Metal {
	s.T.Helper()
	dialer := &net.Dialer{Timeout: wait.Patience}
	if from != "" {
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(from)}
	}
	trust, err := pki.TrustPin(s.Pin)
	if err != nil {
		s.T.Fatal(err)
	}
	conf := &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, VerifyConnection: trust.VerifyOverlord(""),
	}
	if cert != nil {
		conf.Certificates = []tls.Certificate{*cert}
	}
	m := &Metal{
		Site: s, HWAddr: hwaddr, Plain: &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext}},
		Secure: &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: conf}},
	}
	s.T.Cleanup(func() {
		m.Plain.CloseIdleConnections()
		m.Secure.CloseIdleConnections()
	})
	return m
}

// Node returns one node as the API shows it.
func (s *Site) Node(name string) *apipb.Node {
	s.T.Helper()
	r, err := s.Conn.Nodes.Nodes(s.T.Context(), &apipb.NodesRequest{Target: name})
	if err != nil || len(r.Nodes) != 1 {
		s.T.Fatalf("node %s: %v, %v", name, r, err)
	}
	return r.Nodes[0]
}

// Approve approves the nodes of a target.
func (s *Site) Approve(target string) {
	s.T.Helper()
	if _, err := s.Conn.Nodes.ApproveNodes(s.T.Context(), &apipb.ApproveNodesRequest{Target: target}); err != nil {
		s.T.Fatal(err)
	}
}

// Audited returns the records of an action, as "actor subject detail".
func (s *Site) Audited(action string) []string {
	s.T.Helper()
	stream, err := s.Conn.Audit.List(s.T.Context(), &apipb.AuditListRequest{Action: action})
	if err != nil {
		s.T.Fatal(err)
	}
	defer stream.Close()
	var out []string
	for stream.Receive() {
		if len(stream.Msg().LeafHash) == 0 {
			continue
		}
		r, err := audit.Decode(stream.Msg().Body)
		if err != nil {
			s.T.Fatal(err)
		}
		out = append(out, r.Actor+" "+r.Subject+" "+r.Detail)
	}
	if err := stream.Err(); err != nil {
		s.T.Fatal(err)
	}
	return out
}

// WantAudited fails unless a record of an action holds a text.
func (s *Site) WantAudited(action, text string) {
	s.T.Helper()
	s.Until(fmt.Sprintf("a record %s holds %q", action, text), func() bool {
		return slices.ContainsFunc(s.Audited(action), func(r string) bool { return strings.Contains(r, text) })
	})
}

// MAC1 and MAC2 are the MAC addresses of two nodes.
const MAC1, MAC2 = "52:54:00:00:00:01", "52:54:00:00:00:02"

// LegacyAddress returns the address that speaks the Perceus protocol.
func (s *Site) LegacyAddress() string {
	s.T.Helper()
	b, err := os.ReadFile(filepath.Join(s.State, "legacy_address"))
	if err != nil {
		s.T.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

// AskAsOldClient returns what the old client makes of a request.
func (s *Site) AskAsOldClient(from string, words ...string) fleettest.OldReply {
	s.T.Helper()
	r, err := fleettest.OldClient{Server: s.LegacyAddress(), From: from, Dir: s.T.TempDir()}.Run(s.T.Context(), words...)
	if err != nil {
		s.T.Fatal(err)
	}
	return r
}

// AddNode makes a node that is approved.
func (s *Site) AddNode(r *apipb.AddNodeRequest) {
	s.T.Helper()
	if _, err := s.Conn.Nodes.AddNode(s.T.Context(), r); err != nil {
		s.T.Fatal(err)
	}
}

// Booted gives a node that is approved and boots: it has its nonce.
func (s *Site) Booted(hwaddr, from string) *Metal {
	s.T.Helper()
	if _, err := s.Conn.Nodes.AddNode(s.T.Context(), &apipb.AddNodeRequest{Hwaddr: hwaddr}); err != nil {
		s.T.Fatal(err)
	}
	m := s.Metal(hwaddr, from, nil)
	if m.Boot(); m.Nonce == "" {
		s.T.Fatal("an approved node got no nonce")
	}
	return m
}
