package enrol_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// computer is a key of an operator with its newest certificate.
type computer struct {
	id    string
	chain [][]byte
	renew func(chain [][]byte) ([][]byte, error)
}

// logIn gives an operator one more computer.
func (w *world) logIn(name string) *computer {
	w.t.Helper()
	text, _, err := w.AddOperator(w.t.Context(), "operator/root", name, 0)
	if err != nil {
		w.t.Fatal(err)
	}
	c, key := &computer{id: "operator/" + name}, newKey(w.t)
	c.chain = w.must(enrol.StateGranted)(w.ask(c.id, key, text)).Chain
	c.renew = func(chain [][]byte) ([][]byte, error) {
		return w.Renew(w.t.Context(), enrol.Peer{Identity: ident(w.t, c.id), Cert: w.verify(chain, c.id)}, csr(w.t, c.id, key))
	}
	return c
}

func TestLoginIsRenewedOnceItIsFiveDaysOld(t *testing.T) {
	w := newWorld(t, nil)
	c := w.logIn("alice")
	for day := 1; day <= 5; day++ {
		w.pass(24*time.Hour + time.Second)
		chain, err := c.renew(c.chain)
		if err != nil {
			t.Fatal(err)
		}
		if isNew := !bytes.Equal(chain[0], c.chain[0]); isNew != (day == 5) {
			t.Errorf("day %d: a new certificate: %t", day, isNew)
		}
	}
}

// Whoever has many computers keeps all of them: each is renewed for years, and a further
// one can log in.
func TestRenewManyKeys(t *testing.T) {
	w := newWorld(t, nil)
	var all []*computer
	for range 12 {
		all = append(all, w.logIn("alice"))
	}
	for round := range 20 {
		w.pass(pki.OperatorLife*2/3 + time.Hour)
		if round == 10 {
			all = append(all, w.logIn("alice"))
		}
		for i, c := range all {
			chain, err := c.renew(c.chain)
			if err != nil {
				t.Fatalf("round %d, computer %d: %v", round, i, err)
			}
			if left := w.verify(chain, c.id).NotAfter.Sub(w.now()); left < pki.OperatorLife*9/10 {
				t.Fatalf("round %d, computer %d: its certificate ends in %s", round, i, left)
			}
			c.chain = chain
		}
	}
	live := 0
	for _, c := range w.store.data.certs {
		if c.Live(w.now()) {
			live++
		}
	}
	if live > 2*len(all) {
		t.Errorf("%d certificates are valid for %d keys", live, len(all))
	}
}

// A peer that asks with ever new keys gets eight, and keeps those that it has.
func TestRenewNewKeysEnd(t *testing.T) {
	w := newWorld(t, nil)
	c := w.logIn("alice")
	peer := enrol.Peer{Identity: ident(t, c.id), Cert: w.verify(c.chain, c.id)}
	for i := range 8 {
		_, err := w.Renew(t.Context(), peer, csr(t, c.id, newKey(t)))
		if want := i < 7; (err == nil) != want {
			t.Fatalf("new key %d: %v; want it granted: %v", i+1, err, want)
		}
		if err != nil {
			wantCode(t, err, call.Busy, fmt.Sprintf("%s has 8 keys with valid certificates", c.id))
		}
	}
	w.pass(pki.OperatorLife * 2 / 3)
	if _, err := c.renew(c.chain); err != nil {
		t.Errorf("the first key is not renewed: %v", err)
	}
}

// Where the root's key is and the store is not, only what is valid and not revoked is renewed,
// for the same operator and key.
func TestSignRenewal(t *testing.T) {
	w := newWorld(t, nil)
	key, other := newKey(t), newKey(t)
	sign := func(by *pki.Authority, id string, pub crypto.PublicKey) *x509.Certificate {
		t.Helper()
		c, err := by.Sign(pki.Template{Identity: ident(t, id), PublicKey: pub}, w.now())
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	stranger, err := pki.NewRoot(w.now())
	if err != nil {
		t.Fatal(err)
	}
	alice, asks := sign(w.root, "operator/alice", key.Public()), csr(t, "operator/alice", key)
	gone := sign(w.root, "operator/alice", key.Public())
	broken := bytes.Clone(asks)
	broken[len(broken)-1] ^= 1
	revoked := pki.NewRevocations().Add(w.now(), pki.Revoke(sign(w.root, "operator/bob", other.Public()), "left"))
	for _, tt := range []struct {
		name string
		cert *x509.Certificate
		csr  []byte
		late time.Duration
		code call.Code
	}{
		{"valid", alice, asks, 25 * 24 * time.Hour, call.OK},
		{"expired", gone, asks, 31 * 24 * time.Hour, call.Denied},
		{"of another root", sign(stranger, "operator/alice", key.Public()), asks, 0, call.Denied},
		{"a machine", sign(w.issuing, "minion/alice", key.Public()), csr(t, "minion/alice", key), 0, call.Denied},
		{"an overlord", sign(w.root, "overlord/alice", key.Public()), csr(t, "overlord/alice", key), 0, call.Denied},
		{"another name", alice, csr(t, "operator/bob", key), 0, call.Denied},
		{"another key", alice, csr(t, "operator/alice", other), 0, call.Denied},
		{"not signed by the key", alice, broken, 0, call.Invalid},
		{"a revoked key", sign(w.root, "operator/bob", other.Public()), csr(t, "operator/bob", other), 0, call.Revoked},
	} {
		t.Run(tt.name, func(t *testing.T) {
			now := w.now().Add(tt.late)
			leaf, err := enrol.SignRenewal(w.root, revoked, tt.cert.Raw, tt.csr, now)
			if call.CodeOf(err) != tt.code {
				t.Fatalf("SignRenewal = %v; want %v", err, tt.code)
			}
			if err != nil {
				return
			}
			c, err := x509.ParseCertificate(leaf)
			if err != nil || c.NotAfter.Before(now.Add(29*24*time.Hour)) {
				t.Errorf("it gives %v, %v", c, err)
			}
		})
	}
}

// An overlord without the root's key has another host renew, checks what comes, and keeps and
// records it as its own.
func TestRenewAway(t *testing.T) {
	home := newWorld(t, nil)
	var answer func(cert, csr []byte) ([]byte, error)
	away := newWorld(t, func(c *enrol.Config) {
		c.RootCert, c.Root, c.Issuing, c.RootAway = home.root.Cert, nil, home.issuing, "another host"
		c.RenewAway = func(_ context.Context, cert, csr []byte) ([]byte, error) { return answer(cert, csr) }
	})
	away.root = home.root
	key, mallory := newKey(t), newKey(t)
	leaf, err := home.root.Sign(pki.Template{Identity: ident(t, "operator/alice"), PublicKey: key.Public()}, home.now())
	if err != nil {
		t.Fatal(err)
	}
	peer := enrol.Peer{Identity: ident(t, "operator/alice"), Cert: leaf}
	away.pass(21 * 24 * time.Hour)
	answer = func(_, _ []byte) ([]byte, error) {
		c, err := home.root.Sign(pki.Template{Identity: ident(t, "operator/alice"), PublicKey: mallory.Public()}, away.now())
		return c.Raw, err
	}
	if _, err := away.Renew(t.Context(), peer, csr(t, "operator/alice", key)); err == nil {
		t.Error("a certificate for another key was taken")
	}
	answer = func(cert, csr []byte) ([]byte, error) {
		return enrol.SignRenewal(home.root, nil, cert, csr, away.now())
	}
	chain, err := away.Renew(t.Context(), peer, csr(t, "operator/alice", key))
	if err != nil {
		t.Fatal(err)
	}
	fresh := away.verify(chain, "operator/alice")
	if got := away.certsOf("operator/alice"); len(got) != 1 || got[0].Serial != fresh.SerialNumber.Text(16) {
		t.Errorf("the store has %+v", got)
	}
	if got := away.actions(); !slices.Equal(got, []string{"renewed operator/alice"}) {
		t.Errorf("the log has %q", got)
	}
	answer = nil // a second program of alice gets the same one
	if _, err := away.Renew(t.Context(), peer, csr(t, "operator/alice", key)); err != nil {
		t.Error(err)
	}
}
