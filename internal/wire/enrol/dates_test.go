package enrol_test

import (
	"crypto/x509"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

const day = 24 * time.Hour

// wrong moves the overlord's clock for as long as fn runs.
func (w *world) wrong(by time.Duration, fn func()) {
	w.pass(by)
	fn()
	w.pass(-by)
}

// doubtful is a world whose clock may be in doubt.
func doubtful(t *testing.T) (w *world, doubt *bool) {
	doubt = new(bool)
	w = newWorld(t, func(c *enrol.Config) {
		now := c.Now
		c.Look = func() (time.Time, bool) { return now(), !*doubt }
	})
	return w, doubt
}

// A clock that is ahead for a moment drops nothing from the revocation list, and what is
// revoked then is revoked.
func TestRevokedWhileClockAhead(t *testing.T) {
	w, doubt := doubtful(t)
	enrolled := func(id, token string) []byte { return w.must(enrol.StateGranted)(w.ask(id, newKey(t), token)).Chain[0] }
	invitation, _, err := w.AddOperator(t.Context(), "operator/root", "alice", 0)
	if err != nil {
		t.Fatal(err)
	}
	stolen, other := enrolled("minion/web1", w.token(enrol.TokenSpec{Name: "*"})), enrolled("minion/web2", w.token(enrol.TokenSpec{Name: "*"}))
	alice := enrolled("operator/alice", invitation)
	for _, id := range []string{"minion/web1", "operator/alice"} {
		if _, err := w.Revoke(t.Context(), "operator/root", ident(t, id), "", "stolen"); err != nil {
			t.Fatal(err)
		}
	}
	*doubt = true
	w.wrong(95*day, func() {
		if _, err := w.Revoke(t.Context(), "operator/root", ident(t, "minion/web2"), "", "sold"); err != nil {
			t.Fatal(err)
		}
	})
	for _, der := range [][]byte{stolen, alice, other} {
		certs, err := pki.ParseChain([][]byte{der})
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := w.list.Revoked(certs[0]); !ok {
			t.Errorf("%s is back in", certs[0].Subject.CommonName)
		}
	}
}

// What a wrong clock has dropped all the same, as that of an older program did, is on the list
// again by what the store says of each certificate.
func TestRelist(t *testing.T) {
	w, _ := doubtful(t)
	d := w.must(enrol.StateGranted)(w.ask("minion/web1", newKey(t), w.token(enrol.TokenSpec{Name: "*"})))
	w.must(enrol.StateGranted)(w.ask("minion/web2", newKey(t), w.token(enrol.TokenSpec{Name: "*"})))
	if _, err := w.Revoke(t.Context(), "operator/root", ident(t, "minion/web1"), "", "stolen"); err != nil {
		t.Fatal(err)
	}
	w.wrong(95*day, func() {
		w.must(enrol.StateGranted)(w.ask("minion/web3", newKey(t), w.token(enrol.TokenSpec{Name: "*"})))
		if _, err := w.Revoke(t.Context(), "operator/root", ident(t, "minion/web3"), "", "sold"); err != nil {
			t.Fatal(err)
		}
	})
	leaf := w.verify(d.Chain, "minion/web1")
	if _, ok := w.list.Revoked(leaf); ok {
		t.Fatal("nothing was dropped, so nothing is tried")
	}
	for range 2 {
		if err := w.Relist(t.Context()); err != nil {
			t.Fatal(err)
		}
		if why, _ := w.list.Revoked(leaf); why != "stolen" || w.list.Number() != 3 || len(w.list.Entries()) != 2 {
			t.Errorf("revoked: %q, list %d with %d entries", why, w.list.Number(), len(w.list.Entries()))
		}
	}
}

// A certificate that a clock made which was ahead is good for nothing: whoever has its key
// gets another, without a token or an operator, and once.
func TestCertificateNotValidYet(t *testing.T) {
	w, _ := doubtful(t)
	key, old := newKey(t), enrol.Decision{}
	token := w.token(enrol.TokenSpec{Name: "*", Life: pki.MinionLife})
	w.wrong(50*day, func() { old = w.must(enrol.StateGranted)(w.ask("minion/web1", key, token)) })
	d := w.must(enrol.StateGranted)(w.ask("minion/web1", key, "")) // its chain is verified by the right clock
	if string(d.Chain[0]) == string(old.Chain[0]) {
		t.Error("the same certificate again")
	}
	again := w.must(enrol.StateGranted)(w.ask("minion/web1", key, ""))
	if string(d.Chain[0]) != string(again.Chain[0]) {
		t.Error("another certificate each time")
	}
	if d, err := w.ask("minion/web1", newKey(t), ""); err != nil || d.State != enrol.StateWaiting {
		t.Errorf("another key gets the name: %v, %v", d.State, err)
	}
}

// A token that was made by a clock that was ahead is not good for as long as the clock was.
func TestTokenOfTheFuture(t *testing.T) {
	w, _ := doubtful(t)
	var token string
	w.wrong(500*day, func() { token = w.token(enrol.TokenSpec{Name: "*"}) })
	_, err := w.ask("minion/web1", newKey(t), token)
	wantCode(t, err, call.Denied, "make another token")
}

// While the clock is in doubt no request is forgotten, and no rejection, and no token.
func TestNothingForgottenInDoubt(t *testing.T) {
	w, doubt := doubtful(t)
	key := newKey(t)
	w.must(enrol.StateWaiting)(w.ask("minion/web1", key, ""))
	if _, err := w.Reject(t.Context(), "operator/root", "web1", ""); err != nil {
		t.Fatal(err)
	}
	token := w.token(enrol.TokenSpec{Name: "*"})
	*doubt = true
	w.wrong(400*day, func() {
		w.must(enrol.StateWaiting)(w.ask("minion/web2", newKey(t), "")) // makes room
		w.token(enrol.TokenSpec{Name: "*"})
		w.must(enrol.StateRejected)(w.ask("minion/web1", key, ""))
	})
	w.must(enrol.StateGranted)(w.ask("minion/web3", newKey(t), token))
}

// The machines of an overlord below are in its own store alone: it asks for those that the
// list has lost.
func TestRelistBelow(t *testing.T) {
	top, mid := topAndMid(t)
	d := mid.must(enrol.StateGranted)(mid.ask("minion/web1", newKey(t), mid.token(enrol.TokenSpec{Name: "*"})))
	if _, err := mid.Revoke(t.Context(), "operator/root", ident(t, "minion/web1"), "", "stolen"); err != nil {
		t.Fatal(err)
	}
	mid.adopt(top.store.data.revoked)
	top.wrong(95*day, func() {
		top.must(enrol.StateGranted)(top.ask("minion/top1", newKey(t), top.token(enrol.TokenSpec{Name: "*"})))
		if _, err := top.Revoke(t.Context(), "operator/root", ident(t, "minion/top1"), "", "sold"); err != nil {
			t.Fatal(err)
		}
	})
	leaf := mid.verify(d.Chain, "minion/web1")
	if _, ok := top.list.Revoked(leaf); ok {
		t.Fatal("nothing was dropped, so nothing is tried")
	}
	mid.adopt(top.store.data.revoked)
	if err := mid.Relist(t.Context()); err != nil {
		t.Fatal(err)
	}
	if why, _ := top.list.Revoked(leaf); why != "stolen" {
		t.Errorf("revoked: %q", why)
	}
}

// A clock that was behind made another issuing CA, and granted a certificate that ended long
// ago by the right one. The machine's session goes on, and gets it one that is good. Nobody
// does whose key has none that counts.
func TestRenewAfterAClockBehind(t *testing.T) {
	w := newWorld(t, nil)
	issuing := func() {
		t.Helper()
		key := newKey(t)
		cert, err := w.root.NewIssuing("dc1", key.Public(), w.now())
		if err != nil {
			t.Fatal(err)
		}
		w.SetIssuing(&pki.Authority{Cert: cert, Key: key})
	}
	key := newKey(t)
	d := w.must(enrol.StateGranted)(w.ask("minion/web1", key, w.token(enrol.TokenSpec{Name: "*"})))
	request := csr(t, "minion/web1", key)
	peer := enrol.Peer{Identity: ident(t, "minion/web1"), Cert: w.verify(d.Chain, "minion/web1")}
	renew := func() {
		t.Helper()
		issuing()
		chain, err := w.Renew(t.Context(), peer, request)
		if err != nil {
			t.Fatal(err)
		}
		if peer.Cert, err = x509.ParseCertificate(chain[0]); err != nil {
			t.Fatal(err)
		}
		if pki.Due(peer.Cert, w.now()) {
			t.Errorf("the certificate is valid from %s until %s", peer.Cert.NotBefore, peer.Cert.NotAfter)
		}
	}
	w.wrong(-500*day, renew)
	renew()
	w.pass(pki.MinionLife + time.Second)
	_, err := w.Renew(t.Context(), peer, request)
	wantCode(t, err, call.Denied, "enrol again")
}

// A machine that asked while its certificate seemed to have ended does not wait for an operator
// once it has not.
func TestNobodyWaitsAfterAWrongClock(t *testing.T) {
	w := newWorld(t, justRestored)
	key := newKey(t)
	w.must(enrol.StateGranted)(w.ask("minion/web1", key, w.token(enrol.TokenSpec{Name: "*"})))
	w.wrong(95*day, func() { w.must(enrol.StateWaiting)(w.ask("minion/web1", key, "")) })
	w.must(enrol.StateGranted)(w.ask("minion/web1", key, ""))
	if n := len(w.store.data.pending); n != 0 {
		t.Errorf("%d requests wait", n)
	}
}

// A machine that was revoked while the clock was ahead, and enrolled with a new key, belongs to
// the fleet.
func TestRevokedWhileAheadAndBack(t *testing.T) {
	w := newWorld(t, nil)
	w.must(enrol.StateGranted)(w.ask("minion/web1", newKey(t), w.token(enrol.TokenSpec{Name: "*"})))
	w.pass(time.Hour)
	w.wrong(50*day, func() {
		if _, err := w.Revoke(t.Context(), "operator/root", ident(t, "minion/web1"), "", "stolen"); err != nil {
			t.Fatal(err)
		}
	})
	key := newKey(t)
	w.must(enrol.StateGranted)(w.ask("minion/web1", key, w.token(enrol.TokenSpec{Name: "*", Replace: true})))
	var m enrol.Membership
	for _, c := range w.certsOf("minion/web1") {
		c.NotAfter = c.NotAfter.Add(-60 * day) // it ends before the date of the revocation
		m.Add(c)
	}
	if c, ok := m.Cert(); !ok || c.Fingerprint != pki.Fingerprint(key.Public()) {
		t.Errorf("it belongs by %q, %t; want by its new key", c.Fingerprint, ok)
	}
}
