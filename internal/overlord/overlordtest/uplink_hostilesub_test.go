package overlordtest_test

import (
	"crypto"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// grantArgs is the request of an overlord with fresh keys.
func grantArgs(t *testing.T, name, logID string, key crypto.Signer) session.GrantArgs {
	t.Helper()
	issuing, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	log, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	r, err := pki.NewOverlordRequest(name, key, issuing, log, logID)
	if err != nil {
		t.Fatal(err)
	}
	return session.GrantArgs{CSR: r.CSR, IssuingCSR: r.IssuingCSR, LogKey: r.LogKey, LogID: r.LogID, Signature: r.Signature}
}

// What a sub-overlord asks for over its session, in the wrong hands.
func TestHostileSubOverlord(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 0)
	sub := overlordtest.StartSub(t, f, "mid")
	sub.Down()
	s := overlordtest.Pose(t, f, sub)
	fresh, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	issuing := overlordtest.ReadKey(t, sub, "ca/issuing.key")
	minion, err := pki.NewRequest(pki.Identity{Role: pki.Minion, Name: "web1"}, fresh)
	if err != nil {
		t.Fatal(err)
	}
	operator, err := pki.NewRequest(pki.Identity{Role: pki.Operator, Name: "mallory"}, fresh)
	if err != nil {
		t.Fatal(err)
	}
	with := func(change func(*session.GrantArgs)) session.GrantArgs {
		a := grantArgs(t, "low", "0123", fresh)
		change(&a)
		return a
	}
	for _, tt := range []struct {
		name, method string
		args         any
		code         call.Code // OK: it only waits for an operator
	}{
		{"a request", session.MethodGrant, with(func(*session.GrantArgs) {}), call.OK},
		{"another issuing CA", session.MethodGrant, with(func(a *session.GrantArgs) { a.IssuingCSR = grantArgs(t, "low", "0123", issuing).IssuingCSR }), call.Invalid},
		{"an operator", session.MethodGrant, with(func(a *session.GrantArgs) { a.CSR = operator }), call.Invalid},
		{"a minion", session.MethodGrant, with(func(a *session.GrantArgs) { a.CSR = minion }), call.Invalid},
		{"renewal of another", session.MethodGrant, with(func(a *session.GrantArgs) { a.Renew = true }), call.Denied},
		{"renewal with another key", session.MethodGrant, func() any {
			a := grantArgs(t, "mid", "0123", fresh)
			a.Renew = true
			return a
		}(), call.Denied},
		{"an operator by renewal", session.MethodRenew, session.RenewArgs{CSR: operator}, call.Denied},
		{"a machine by renewal", session.MethodRenew, session.RenewArgs{CSR: minion}, call.Denied},
		{"in a circle", session.MethodGrant, with(func(a *session.GrantArgs) { a.Via = []string{"overlord"} }), call.Invalid},
		{"through many", session.MethodGrant, with(func(a *session.GrantArgs) { a.Via = make([]string, 16) }), call.Invalid},
		{"through odd names", session.MethodGrant, with(func(a *session.GrantArgs) { a.Via = []string{"../x"} }), call.Invalid},
		{"an unknown token", session.MethodGrant, with(func(a *session.GrantArgs) { a.Token = strings.Repeat("0", 64) }), call.Denied},
		{"a large request", session.MethodGrant, with(func(a *session.GrantArgs) { a.From = strings.Repeat("a", 40<<10) }), call.Invalid},
		{"no object", session.MethodGrant, 7, call.Invalid},
		{"a revocation without signature", session.MethodRevoke, session.RevokeArgs{Overlord: "mid", Leaves: [][]byte{{1}}}, call.Denied},
		{"a revocation for another", session.MethodRevoke, session.RevokeArgs{Overlord: "overlord", Leaves: [][]byte{{1}}}, call.Denied},
		{"a revocation through many", session.MethodRevoke, session.RevokeArgs{Overlord: "mid", Hops: 16}, call.Invalid},
		{"a revocation that overflows", session.MethodRevoke, session.RevokeArgs{Overlord: "mid", Hops: 1<<63 - 1}, call.Invalid},
	} {
		b, err := json.Marshal(tt.args)
		if err != nil {
			t.Fatal(err)
		}
		out, err := s.Call(t.Context(), tt.method, b)
		if call.CodeOf(err) != tt.code {
			t.Errorf("%s: %v; want code %v", tt.name, err, tt.code)
		}
		var r session.GrantResult
		if err == nil && (json.Unmarshal(out, &r) != nil || r.State != session.GrantWaiting) {
			t.Errorf("%s: %s; want it to wait", tt.name, out)
		}
	}
}

func TestHostileRecovery(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 0)
	sub := overlordtest.StartSub(t, f, "mid")
	sub.Down()
	s := overlordtest.Pose(t, f, sub)
	for _, tt := range []struct {
		name string
		args session.RecoverArgs
		code call.Code
	}{
		{"a recovery without signature", session.RecoverArgs{Overlord: "mid"}, call.Denied},
		{"a recovery for another", session.RecoverArgs{Overlord: "overlord"}, call.Denied},
		{"a recovery for nobody", session.RecoverArgs{Overlord: "../x"}, call.Invalid},
		{"a recovery through many", session.RecoverArgs{Overlord: "mid", Hops: 16}, call.Invalid},
		{"a recovery that overflows", session.RecoverArgs{Overlord: "mid", Hops: -1 << 63}, call.Invalid},
		{"a large recovery", session.RecoverArgs{Overlord: "mid", Recovery: make([]byte, 8<<10)}, call.Invalid},
	} {
		b, err := json.Marshal(tt.args)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Call(t.Context(), session.MethodRecover, b); call.CodeOf(err) != tt.code {
			t.Errorf("%s: %v; want code %v", tt.name, err, tt.code)
		}
	}
}

// Machines pass nothing on; overlords that asked elsewhere have no session here.
func TestGrantIsForOwnSubOverlords(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 0)
	m := new(overlordtest.FakeMinion)
	m.Connect(t, f, "m01")
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for method, args := range map[string]any{
		session.MethodGrant: grantArgs(t, "low", "0123", key), session.MethodRevoke: session.RevokeArgs{Overlord: "overlord"},
		session.MethodRecover: session.RecoverArgs{Overlord: "overlord"},
	} {
		b, err := json.Marshal(args)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Session.Call(t.Context(), method, b); call.CodeOf(err) != call.NotFound {
			t.Errorf("%s by a machine: %v; want not found", method, err)
		}
	}
	mid := overlordtest.StartSub(t, f, "mid")
	low := overlordtest.StartSub(t, f, "other")
	low.Down()
	b, err := os.ReadFile(filepath.Join(low.State, "tls.crt"))
	if err != nil {
		t.Fatal(err)
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		t.Fatal(err)
	}
	cert := tls.Certificate{Certificate: [][]byte{certs[0].Raw}, PrivateKey: overlordtest.ReadKey(t, low, "tls.key"), Leaf: certs[0]}
	conn, err := session.Dial(t.Context(), mid.Address, session.ClientTLS(session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return &cert, nil }, Verify: func(tls.ConnectionState) error { return nil },
	}))
	if err == nil { // with TLS 1.3 the refusal comes after the handshake
		_, err = conn.Read(make([]byte, 1))
		conn.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "bad certificate") {
		t.Errorf("an overlord that asked elsewhere: %v; want it refused", err)
	}
}
