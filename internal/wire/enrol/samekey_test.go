package enrol_test

import (
	"crypto"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// admit enrols an identity by a token of its own.
func (w *world) admit(id string, key crypto.Signer, replace bool) (enrol.Decision, error) {
	who := ident(w.t, id)
	if who.Role == pki.Operator {
		token, _, err := w.AddOperator(w.t.Context(), "operator/alice", who.Name, time.Hour)
		if err != nil {
			w.t.Fatal(err)
		}
		return w.ask(id, key, token)
	}
	return w.ask(id, key, w.token(enrol.TokenSpec{Name: who.Name, Role: who.Role, Replace: replace}))
}

func TestKeyGetsNoSecondNameUnnoticed(t *testing.T) {
	w, key := newWorld(t, nil), newKey(t)
	if err := w.SetAutosign([]enrol.Rule{{Name: "db*"}}); err != nil {
		t.Fatal(err)
	}
	w.must(enrol.StateGranted)(w.ask("minion/db1", key, ""))
	d := w.must(enrol.StateWaiting)(w.ask("minion/db2", key, ""))
	if !strings.Contains(d.Detail, "already has the name minion/db1") || !strings.Contains(d.Detail, "--new-identity") {
		t.Errorf("the machine is told %q", d.Detail)
	}
	w.must(enrol.StateWaiting)(w.admit("minion/db2", key, false))
	w.must(enrol.StateWaiting)(w.admit("minion/db2", key, true))
	w.must(enrol.StateRejected)(w.admit("operator/db2", key, false))
	for _, sign := range []struct {
		fingerprint string
		replace     bool
	}{{"", false}, {"", true}, {d.Fingerprint, false}} {
		_, err := w.Sign(t.Context(), "operator/alice", "db2", sign.fingerprint, sign.replace)
		wantCode(t, err, call.Conflict, "already has the name minion/db1")
	}
	if out, err := w.Sign(t.Context(), "operator/alice", "db*", "", false); err != nil || len(out.Certs) > 0 {
		t.Errorf("a pattern signs %d certificates, %v", len(out.Certs), err)
	}

	other := newKey(t)
	peer := w.must(enrol.StateGranted)(w.ask("minion/db3", other, ""))
	leaf := w.verify(peer.Chain, "minion/db3")
	_, err := w.Renew(t.Context(), enrol.Peer{Identity: peer.Identity, Cert: leaf}, csr(t, "minion/db3", key))
	wantCode(t, err, call.Denied, "a different name")
}

func TestRevokingOneNameOfAKeyLeavesTheOther(t *testing.T) {
	w, key := newWorld(t, nil), newKey(t)
	db1 := w.verify(w.must(enrol.StateGranted)(w.admit("minion/db1", key, false)).Chain, "minion/db1")
	d := w.must(enrol.StateWaiting)(w.ask("minion/db2", key, ""))
	if _, err := w.Sign(t.Context(), "operator/alice", "db2", d.Fingerprint, true); err != nil {
		t.Fatal(err)
	}
	db2 := w.verify(w.must(enrol.StateGranted)(w.ask("minion/db2", key, "")).Chain, "minion/db2")

	plan := listRemovals("db1")
	err := w.PlanRemovals(t.Context(), plan)
	if got := plan.All[0].SameKeyNames(); err != nil || !slices.Equal(got, []string{"minion/db2"}) {
		t.Errorf("the plan leaves %q, %v", got, err)
	}
	if _, err := w.Revoke(t.Context(), "operator/alice", ident(t, "minion/db1"), "", "renamed"); err != nil {
		t.Fatal(err)
	}
	_, first := w.list.Revoked(db1)
	if _, second := w.list.Revoked(db2); !first || second {
		t.Fatalf("db1 is refused: %t, db2: %t; want only db1", first, second)
	}
	w.must(enrol.StateGranted)(w.ask("minion/db2", key, ""))
	w.must(enrol.StateWaiting)(w.admit("minion/db1", key, true))

	// The last name takes the key with it.
	if _, err := w.Revoke(t.Context(), "operator/alice", ident(t, "minion/db2"), "", "stolen"); err != nil {
		t.Fatal(err)
	}
	forged, err := w.issuing.Sign(pki.Template{Identity: ident(t, "minion/db9"), PublicKey: key.Public()}, w.now())
	if _, refused := w.list.Revoked(forged); err != nil || !refused {
		t.Errorf("another certificate of the key is refused: %t, %v", refused, err)
	}
	for _, id := range []string{"minion/db1", "minion/db2", "minion/db3"} {
		d := w.must(enrol.StateRejected)(w.admit(id, key, false))
		if !strings.Contains(d.Detail, "(stolen)") || !strings.Contains(d.Detail,
			"--replace --name "+ident(t, id).Name) {
			t.Errorf("%s is told %q", id, d.Detail)
		}
	}
	d = w.must(enrol.StateRejected)(w.admit("minion/db2", key, true))
	if !strings.HasSuffix(d.Detail, "ask with a new one, which the token admits") {
		t.Errorf("with a token that replaces, db2 is told %q", d.Detail)
	}
}

// Released overlords revoked the key with either name, and went on granting the other name its certificate.
func TestNameThatLostItsKeyToAnotherIsToldWhy(t *testing.T) {
	w, key := newWorld(t, nil), newKey(t)
	w.must(enrol.StateGranted)(w.admit("minion/db2", key, false))
	old := w.certsOf("minion/db2")[0]
	old.Identity, old.Serial, old.Revoked, old.Reason = ident(t, "minion/db1"), "01", w.now(), "removed"
	w.store.data.certs[old.Serial] = old
	d := w.must(enrol.StateRejected)(w.ask("minion/db2", key, ""))
	if !strings.Contains(d.Detail, "revoked as minion/db1 (removed)") {
		t.Errorf("db2 is told %q", d.Detail)
	}
	w.must(enrol.StateGranted)(w.admit("minion/db2", newKey(t), true))
}

func TestRevokedKeyIsRecognisedInOtherWords(t *testing.T) {
	w, key := newWorldAt(t, time.Now()), newKey(t)
	w.must(enrol.StateGranted)(w.admit("minion/db1", key, false))
	if _, err := w.Revoke(t.Context(), "operator/alice", ident(t, "minion/db1"), "", "stolen"); err != nil {
		t.Fatal(err)
	}

	o := w.options(serve(t, w.serverCert(), w.api()), "minion/db1", key)
	for _, replace := range []bool{false, true} {
		o.Token = w.token(enrol.TokenSpec{Name: "db1", Replace: replace})
		_, err := enrol.Ask(t.Context(), o)
		if !errors.Is(err, enrol.ErrRejected) || enrol.NeedsNewKey(fmt.Errorf("%w; another end", err)) != replace {
			t.Errorf("the token replaces: %t, but NeedsNewKey disagrees about %v", replace, err)
		}
	}
}

func TestNoOverlordCertifiesAKeyThatAnotherHasRevoked(t *testing.T) {
	top, mid := topAndMid(t)
	key, early := newKey(t), newKey(t)
	mid.must(enrol.StateGranted)(mid.admit("minion/web1", key, false))
	mid.must(enrol.StateGranted)(mid.admit("minion/web2", early, false))
	waiting := top.must(enrol.StateWaiting)(top.ask("minion/web2", early, ""))
	mid.wantListed("minion/web1")
	mid.wantListed("minion/web2")

	for _, id := range []string{"minion/web1", "minion/db1"} {
		d := top.must(enrol.StateRejected)(top.admit(id, key, true))
		if !strings.Contains(d.Detail, "(stolen)") {
			t.Errorf("%s is told %q", id, d.Detail)
		}
	}
	_, err := top.Sign(t.Context(), "operator/alice", "web2", waiting.Fingerprint, true)
	wantCode(t, err, call.Conflict, "this key was revoked (stolen)")
	top.must(enrol.StateGranted)(top.admit("minion/web1", newKey(t), false))
}
