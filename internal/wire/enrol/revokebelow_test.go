package enrol_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"net/url"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// mint signs a machine's certificate as whoever holds an issuing CA can.
func mint(t testing.TB, a *pki.Authority, serial int64) []byte {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(1<<40 + serial), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour * 24),
		URIs: []*url.URL{{Scheme: "dominion", Host: "minion", Path: "/" + strings.Repeat("a", 60)}},
	}, a.Cert, newKey(t).Public(), a.Key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// A sub-overlord that fills the list keeps nobody from revoking it.
func TestRevokeBelowLeavesRoom(t *testing.T) {
	top, mid := topAndMid(t)
	var err error
	for n := int64(0); err == nil; n += pki.MaxRevokeCerts {
		if n > 2000 {
			t.Fatal("the list takes all that a sub-overlord adds")
		}
		r := pki.RevokeRequest{Overlord: "mid", Reason: strings.Repeat("r", pki.MaxReason)}
		for i := range int64(pki.MaxRevokeCerts) {
			r.Leaves = append(r.Leaves, mint(t, mid.issuing, n+i))
		}
		_, err = mid.cfg.RelayRevoke(t.Context(), r)
	}
	wantCode(t, err, call.Busy, "list is full")
	if _, err := top.Revoke(t.Context(), "operator/alice", ident(t, "overlord/mid"), "", "stolen"); err != nil {
		t.Errorf("revoke the one that filled it: %v", err)
	}
	old := top.must(enrol.StateGranted)(top.ask("minion/web1", newKey(t), top.token(enrol.TokenSpec{Name: "*"})))
	top.must(enrol.StateGranted)(top.ask("minion/web1", newKey(t), top.token(enrol.TokenSpec{Name: "*", Replace: true})))
	if _, ok := top.list.Revoked(top.verify(old.Chain, "minion/web1")); !ok {
		t.Error("replacing at the top does not work any more")
	}
}

// What was only replaced can be revoked with its key afterwards.
func TestRevokeBelowAfterReplacing(t *testing.T) {
	top, mid := topAndMid(t)
	d := mid.must(enrol.StateGranted)(mid.ask("minion/web1", newKey(t), mid.token(enrol.TokenSpec{Name: "*"})))
	for _, reason := range []string{pki.Replaced, "stolen", "stolen", pki.Replaced} {
		if _, err := mid.cfg.RelayRevoke(t.Context(), pki.RevokeRequest{Overlord: "mid", Leaves: d.Chain[:1], Reason: reason}); err != nil {
			t.Fatal(err)
		}
	}
	if why, ok := top.list.Revoked(top.verify(d.Chain, "minion/web1")); !ok || why != "stolen" || top.list.Number() != 2 {
		t.Errorf("on the list: %v, %q, number %d; want it stolen, on list 2", ok, why, top.list.Number())
	}
	if e := top.list.Entries(); len(e) != 1 || e[0].Key == [32]byte{} {
		t.Errorf("%d entries; want one that refuses the key", len(e))
	}
}

// imitate returns a machine's certificate of a site's CA, with the key or the serial number of another certificate.
func imitate(t *testing.T, a *pki.Authority, key crypto.PublicKey, serial *big.Int) []byte {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: serial, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		URIs: []*url.URL{{Scheme: "dominion", Host: "minion", Path: "/web1"}},
	}, a.Cert, key, a.Key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func TestSiteCannotHaveAnOperatorAnOverlordOrACARevoked(t *testing.T) {
	top, mid := topAndMid(t)
	text, _, err := top.AddOperator(t.Context(), "local/root", "alice", 0)
	if err != nil {
		t.Fatal(err)
	}
	alice := top.must(enrol.StateGranted)(top.ask("operator/alice", newKey(t), text))
	n := newNewcomer(t, "dc2", "0123")
	d, err := top.Request(t.Context(), n.asks(top.token(enrol.TokenSpec{Name: "dc2", Role: pki.Overlord})))
	dc2 := n.got(top, d, err)

	for name, victim := range map[string]*x509.Certificate{
		"an operator": top.verify(alice.Chain, "operator/alice"), "another site": dc2.Leaf, "its CA": dc2.Issuing,
		"the top's CA": top.issuing.Cert, "the root": top.root.Cert,
	} {
		for _, r := range []pki.RevokeRequest{
			{Reason: "stolen", Leaves: [][]byte{imitate(t, mid.issuing, victim.PublicKey, big.NewInt(time.Now().UnixNano()))}},
			{Reason: "stolen", Leaves: [][]byte{imitate(t, mid.issuing, newKey(t).Public(), victim.SerialNumber)}},
			{Reason: pki.Replaced, Leaves: [][]byte{imitate(t, mid.issuing, newKey(t).Public(), victim.SerialNumber)}},
		} {
			r.Overlord = "mid"
			_, err := mid.cfg.RelayRevoke(t.Context(), r)
			if _, isRevoked := top.list.Revoked(victim); isRevoked || call.CodeOf(err) != call.Denied {
				t.Errorf("%s, as %s: revoked: %t, %v; want it denied", name, r.Reason, isRevoked, err)
			}
		}
	}
}

func TestSiteRevokesTheKeyOfAMachineThatTheTopHasToo(t *testing.T) {
	top, mid := topAndMid(t)
	key := newKey(t)
	above := top.verify(top.must(enrol.StateGranted)(top.admit("minion/web1", key, false)).Chain, "minion/web1")
	mid.must(enrol.StateGranted)(mid.admit("minion/web1", key, false))

	mid.wantListed("minion/web1")
	if _, isRevoked := top.list.Revoked(above); !isRevoked {
		t.Error("the stolen key still works at the top")
	}
}

// An entry leaves the list when it expires, so a shorter one would let a replaced certificate back in.
func TestSiteCannotShortenAnEntry(t *testing.T) {
	top, mid := topAndMid(t)
	d := mid.must(enrol.StateGranted)(mid.admit("minion/web1", newKey(t), false))
	mid.must(enrol.StateGranted)(mid.admit("minion/web1", newKey(t), true))
	old := top.verify(d.Chain, "minion/web1")

	shorter := imitate(t, mid.issuing, newKey(t).Public(), old.SerialNumber)
	_, err := mid.cfg.RelayRevoke(t.Context(), pki.RevokeRequest{Overlord: "mid", Leaves: [][]byte{shorter}})
	wantCode(t, err, call.Denied, "serial number")
	if e := top.list.Entries(); len(e) != 1 || !e[0].NotAfter.Equal(old.NotAfter) {
		t.Errorf("the entries are %v; want one until %s", e, old.NotAfter)
	}
}
