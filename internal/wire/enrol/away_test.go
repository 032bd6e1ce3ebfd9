package enrol_test

import (
	"crypto"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

const longAway = pki.MinionLife + 10*24*time.Hour

// justRestored makes each expired certificate wait for an operator.
func justRestored(c *enrol.Config) {
	c.Cutoffs = func() enrol.Cutoffs { return enrol.Cutoffs{Restore: c.Now()} }
}

// A machine whose certificate had expired before a restore is held for an operator, whatever
// has become of the token that it still shows.
func TestRequestAfterALongAbsence(t *testing.T) {
	for _, x := range []struct {
		name string
		end  func(w *world, token string) // of the token, beside its age
	}{
		{"expired", func(*world, string) {}},
		{"forgotten", func(w *world, token string) { delete(w.store.data.tokens, enrol.TokenID(token)) }},
		{"none", nil},
	} {
		t.Run(x.name, func(t *testing.T) {
			w := newWorld(t, justRestored)
			key, token := newKey(t), w.token(enrol.TokenSpec{Name: "*", Uses: 2})
			w.must(enrol.StateGranted)(w.ask("minion/web1", key, token))
			w.pass(longAway)
			if x.end == nil {
				token = ""
			} else {
				x.end(w, token)
			}
			w.must(enrol.StateWaiting)(w.ask("minion/web1", key, token))
			if _, err := w.Sign(t.Context(), "operator/alice", "web1", "", false); err != nil {
				t.Fatal(err)
			}
			w.must(enrol.StateGranted)(w.ask("minion/web1", key, token))
			if token != "" { // another key under that name, and that key under another name
				_, err := w.ask("minion/web1", newKey(t), token)
				wantCode(t, err, call.Denied, "token")
				_, err = w.ask("minion/web2", key, token)
				wantCode(t, err, call.Denied, "token")
			}
		})
	}
}

// A whole site comes back at once, by one address.
func TestManyAfterALongAbsence(t *testing.T) {
	w := newWorld(t, justRestored)
	token := w.token(enrol.TokenSpec{Name: "*", Uses: 100})
	keys := make([]crypto.Signer, enrol.MaxSource+5)
	for i := range keys {
		keys[i] = newKey(t)
		w.must(enrol.StateGranted)(w.ask(fmt.Sprintf("minion/m%d", i), keys[i], token))
	}
	w.pass(longAway)
	for i, key := range keys {
		w.must(enrol.StateWaiting)(w.ask(fmt.Sprintf("minion/m%d", i), key, token))
	}
	_, err := w.ask("minion/stranger", newKey(t), "")
	wantCode(t, err, call.Busy, "already pending")
}

func TestRequestAfterALongAbsenceByRule(t *testing.T) {
	w := newWorld(t, justRestored)
	key, token := newKey(t), w.token(enrol.TokenSpec{Name: "*"})
	w.must(enrol.StateGranted)(w.ask("minion/web1", key, token))
	if err := w.SetAutosign([]enrol.Rule{{Name: "web*"}}); err != nil {
		t.Fatal(err)
	}
	w.pass(longAway)
	w.must(enrol.StateGranted)(w.ask("minion/web1", key, token))
}

// Who was revoked gains nothing by having belonged to the fleet: neither by that key, nor by
// one that the name had before.
func TestRequestAfterRevocationAndALongAbsence(t *testing.T) {
	w := newWorld(t, nil)
	first, second, token := newKey(t), newKey(t), w.token(enrol.TokenSpec{Name: "*", Uses: 2})
	w.must(enrol.StateGranted)(w.ask("minion/web1", first, token))
	w.pass(longAway)
	w.must(enrol.StateWaiting)(w.ask("minion/web1", second, w.token(enrol.TokenSpec{Name: "*"}))) // the name is taken
	w.must(enrol.StateGranted)(w.ask("minion/web1", second, w.token(enrol.TokenSpec{Name: "*", Replace: true})))
	if _, err := w.Revoke(t.Context(), "operator/alice", ident(t, "minion/web1"), "", "stolen"); err != nil {
		t.Fatal(err)
	}
	if err := w.SetAutosign([]enrol.Rule{{Name: "web*"}}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		w.must(enrol.StateRejected)(w.ask("minion/web1", second, token))
		_, err := w.ask("minion/web1", first, token)
		wantCode(t, err, call.Denied, "token")
		w.pass(longAway)
	}
}

// An operator who was away logs in anew: his old token is refused as before.
func TestOperatorAfterALongAbsence(t *testing.T) {
	w := newWorld(t, nil)
	key := newKey(t)
	token, _, err := w.AddOperator(t.Context(), "operator/root", "alice", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	w.must(enrol.StateGranted)(w.ask("operator/alice", key, token))
	w.pass(longAway)
	_, err = w.ask("operator/alice", key, token)
	wantCode(t, err, call.Denied, "expired")
}

// A machine that is locked out asks every few seconds: that is one record a day.
func TestDenialsOfOneKey(t *testing.T) {
	w := newWorld(t, nil)
	w.pass(time.Minute - time.Duration(w.now().Second())*time.Second)
	key, bad := newKey(t), strings.Repeat("0", 64)
	records := func() (n int) {
		for _, r := range w.store.data.records {
			if r.Subject == "web1" && strings.Contains(r.Detail, pki.Fingerprint(key.Public())) {
				n++
			}
		}
		return n
	}
	for days := 1; days <= 3; days++ {
		for i := range 20 {
			_, err := w.ask("minion/web1", key, bad)
			wantCode(t, err, call.Denied, "not known")
			_, err = w.ask(fmt.Sprintf("minion/x%d", i), key, bad)
			wantCode(t, err, call.Denied, "not known")
			w.pass(time.Minute)
		}
		if n := records(); n != days {
			t.Fatalf("%d records of one key after %d days; want one for each", n, days)
		}
		w.pass(24*time.Hour - 20*time.Minute)
	}
}

// A machine whose certificates have all ended can be removed, without the root's key; after
// that neither a rule nor its old token lets it in.
func TestRemoveAMachineThatIsAway(t *testing.T) {
	var removed []string
	w := newWorld(t, func(c *enrol.Config) {
		justRestored(c)
		c.Root = nil
		c.OnRemoved = func(ids []pki.Identity) { removed = append(removed, ids[0].String()) }
	})
	key, token, web1 := newKey(t), w.token(enrol.TokenSpec{Name: "*"}), ident(t, "minion/web1")
	w.must(enrol.StateGranted)(w.ask("minion/web1", key, token))
	w.pass(longAway)
	w.must(enrol.StateWaiting)(w.ask("minion/web1", key, token))
	done, err := w.Revoke(t.Context(), "operator/alice", web1, "", "sold")
	serials, number := done.Serials(), done.Number
	if err != nil || len(serials) != 1 || number != 0 || !slices.Equal(removed, []string{"minion/web1"}) {
		t.Fatalf("Revoke = %q, %d, %v, told of %q; want one serial, no list, web1", serials, number, err, removed)
	}
	if last := w.store.data.records[len(w.store.data.records)-1]; last.Actor != "operator/alice" || last.Action != "revoked" || last.Subject != "web1" || !strings.Contains(last.Detail, "sold") {
		t.Errorf("the log says %v", last)
	}
	w.mustBeGone("web1")
	if err := w.SetAutosign([]enrol.Rule{{Name: "web*"}}); err != nil {
		t.Fatal(err)
	}
	w.must(enrol.StateRejected)(w.ask("minion/web1", key, token))
	other := newKey(t)
	w.must(enrol.StateWaiting)(w.ask("minion/web1", other, ""))
	_, err = w.Revoke(t.Context(), "operator/alice", web1, "", "")
	wantCode(t, err, call.NotFound, "dominion cert list")
	if _, err := w.Sign(t.Context(), "operator/alice", "web1", "", true); err != nil {
		t.Errorf("to let the name in again with another key: %v", err)
	}
	w.must(enrol.StateGranted)(w.ask("minion/web1", other, ""))
	_, err = w.Revoke(t.Context(), "operator/alice", ident(t, "minion/web9"), "", "")
	wantCode(t, err, call.NotFound, "dominion cert pending")
}

// The overlord learns of a revocation before the command ends, so that the next order does not name the machine.
func TestRevokeReportsBeforeItReturns(t *testing.T) {
	var removed []string
	w := newWorld(t, func(c *enrol.Config) {
		c.OnRemoved = func(ids []pki.Identity) { removed = append(removed, ids[0].String()) }
	})
	w.must(enrol.StateGranted)(w.ask("minion/web1", newKey(t), w.token(enrol.TokenSpec{Name: "*"})))
	if _, err := w.Revoke(t.Context(), "operator/alice", ident(t, "minion/web1"), "", ""); err != nil || !slices.Equal(removed, []string{"minion/web1"}) {
		t.Errorf("Revoke = %v, and reported %q; want minion/web1", err, removed)
	}
}

func TestRevokeAnOperatorWhoseCertificateEnded(t *testing.T) {
	w := newWorld(t, nil)
	token, _, err := w.AddOperator(t.Context(), "operator/root", "alice", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	w.must(enrol.StateGranted)(w.ask("operator/alice", newKey(t), token))
	w.pass(longAway)
	_, err = w.Revoke(t.Context(), "operator/root", ident(t, "operator/alice"), "", "")
	wantCode(t, err, call.NotFound, "expired on")
}

// An overlord whose issuing CA has ended grants nothing: it would have ended, too, and be
// asked for again at once.
func TestRequestAfterTheEndOfTheIssuingCA(t *testing.T) {
	w := newWorld(t, nil)
	if err := w.SetAutosign([]enrol.Rule{{Name: "web*"}}); err != nil {
		t.Fatal(err)
	}
	w.pass(pki.OverlordLife + time.Hour)
	_, err := w.ask("minion/web1", newKey(t), "")
	wantCode(t, err, call.Unavailable, "expired on")
	if got := w.actions(); len(got) != 0 {
		t.Errorf("audit log %q", got)
	}
}
