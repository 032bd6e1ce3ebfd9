package storage_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// A failed read that looked like a missing row would let an overlord take another one's log or place.
func TestFactsAboutOverlordsAreMissingUntilStored(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	type facts struct {
		owner, boundLog, recovered, list string
		bound                            bool
	}
	check := func(want facts) {
		t.Helper()
		var got facts
		s.sweepTx(func(tx storage.EnrolTx) error {
			owner, err1 := tx.LogOwner("log1")
			b, bound, err2 := tx.Bound("key1")
			recovered, err3 := tx.Recovered("log1")
			list, err4 := tx.Revocations()
			got = facts{owner, b.LogID, string(recovered), string(list), bound}
			return errors.Join(err1, err2, err3, err4)
		})
		if got != want {
			t.Errorf("read %+v; want %+v", got, want)
		}
	}
	check(facts{})
	s.update(func(tx storage.EnrolTx) error {
		return errors.Join(tx.SetLogOwner("log1", "dc1"), tx.PutBound("key1", enrol.Bound{LogID: "log1"}),
			tx.PutRecovered("log1", []byte("statement")), tx.PutRevocations(1, []byte("list")))
	})
	check(facts{"dc1", "log1", "statement", "list", true})
}

func TestOperatorRevokedDuringARequestChangesNothing(t *testing.T) {
	t.Parallel()
	s, now := newSite(t), time.Now()
	as := func(name, reason string, stored bool) caller.Caller {
		leaf, row := s.sign("operator/"+name, now)
		if row.Reason = reason; reason != "" {
			row.Revoked = now
		}
		if stored {
			s.update(func(tx storage.EnrolTx) error { return tx.PutCert(row) })
		}
		return caller.Caller{Identity: row.Identity, Cert: leaf, Root: s.keys.RootCert}
	}
	try := func(c caller.Caller) error {
		return s.UpdateCerts(caller.With(t.Context(), c), func(tx storage.EnrolTx) error { return tx.PutSub(c.Name) })
	}
	// A sub-overlord has no rows of operators, only the list.
	listed, unlisted := as("listed", "", false), as("unlisted", "", false)
	list := s.signList(pki.NewRevocations().Add(now, pki.Revoke(listed.Cert, "left")))
	s.update(func(tx storage.EnrolTx) error { return tx.PutRevocations(1, list.Signed) })
	for _, c := range []caller.Caller{as("valid", "", true), as("renewed", pki.Replaced, true), unlisted} {
		s.sweep(func() error { return try(c) })
	}
	for _, c := range []caller.Caller{as("revoked", "left", true), listed} {
		if err := try(c); call.CodeOf(err) != call.Revoked {
			t.Errorf("%s: %v; want revoked", c.Name, err)
		}
	}
	s.update(func(tx storage.EnrolTx) error { return tx.PutRevocations(2, []byte("damaged")) })
	wantError(t, try(unlisted), "stored list")
}

func TestKeyIsFoundUnderEachOfItsNames(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	_, row := s.grant("minion/web1", time.Now())
	var got []pki.Identity
	ask := func(tx storage.EnrolTx) (err error) {
		got, err = tx.NamesOfKey(row.Fingerprint)
		return err
	}
	s.sweepTx(ask)
	for _, serial := range []string{"a", "b"} {
		row.Identity, row.Serial = machine("web2"), serial
		s.update(func(tx storage.EnrolTx) error { return errors.Join(tx.PutCert(row), ask(tx)) })
	}
	if want := []pki.Identity{machine("web1"), machine("web2")}; !slices.Equal(got, want) {
		t.Errorf("NamesOfKey = %v; want %v", got, want)
	}
}

func TestCertificatesAreListedByNameNewestFirst(t *testing.T) {
	t.Parallel()
	s, now := newSite(t), time.Now()
	_, web2 := s.grant("minion/web2", now)
	_, old := s.grant("minion/web1", now.Add(-time.Hour))
	_, renewed := s.grant("minion/web1", now)
	s.grant("minion/db1", now)
	var got []enrol.Cert
	s.sweep(func() (err error) {
		got, err = s.Certs(t.Context(), pki.Minion, func(name string) bool { return name != "db1" })
		return err
	})
	sameSerial := func(a, b enrol.Cert) bool { return a.Serial == b.Serial }
	if !slices.EqualFunc(got, []enrol.Cert{renewed, old, web2}, sameSerial) {
		t.Errorf("Certs = %v", got)
	}
}

// addBootingNode stores an approved node. Its boot has claimed a join token whose id is the name.
func (s *site) addBootingNode(name string, macs ...string) {
	s.t.Helper()
	s.update(func(tx storage.EnrolTx) error {
		n := provision.Node{Name: name, HWAddr: macs[0], OtherMACs: macs[1:], Approved: time.Now(), ApprovedBy: "rule"}
		return errors.Join(tx.Tx.SaveNode(tx.Ctx, n),
			tx.Tx.PutNonce(tx.Ctx, provision.Nonce{Node: name, Token: name}),
			tx.PutToken(enrol.Token{ID: name, Name: name, Role: pki.Minion, Uses: 1}))
	})
}

func TestUsingATokenEndsItsBoot(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addBootingNode("n1", "52:54:00:00:00:01")
	for used := range uint64(2) {
		s.sweepTx(func(tx storage.EnrolTx) error {
			return tx.PutToken(enrol.Token{ID: "n1", Name: "n1", Role: pki.Minion, Uses: 1, Used: used})
		})
		if n, err := s.DB.NonceOf(t.Context(), "n1"); err != nil || n.Used.IsZero() != (used == 0) {
			t.Errorf("after %d uses the nonce was used at %v, %v", used, n.Used, err)
		}
	}
}

func TestHeldNodeLosesApprovalBootAndToken(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	macs := []string{"52:54:00:00:00:01", "52:54:00:00:00:02"}
	s.addBootingNode("n1", macs...)
	approvals := func() (names []string) {
		s.sweepTx(func(tx storage.EnrolTx) (err error) {
			names, err = tx.Approvals(machine("n1"))
			return err
		})
		return names
	}
	if got := approvals(); !slices.Equal(got, []string{"n1"}) {
		t.Errorf("approvals %q; want n1", got)
	}
	s.sweepTx(func(tx storage.EnrolTx) error { return tx.HoldNode("n1") })
	if got := approvals(); len(got) > 0 {
		t.Errorf("approvals of a held node: %q", got)
	}
	_, nonceErr := s.DB.NonceOf(ctx, "n1")
	if _, err := s.DB.Token(ctx, "n1"); !errors.Is(err, store.ErrNotFound) || !errors.Is(nonceErr, store.ErrNotFound) {
		t.Errorf("token: %v, nonce: %v; want both gone", err, nonceErr)
	}
	for _, mac := range macs {
		if name, err := metatest.Get(ctx, s.DB, "held/"+mac); name != "n1" {
			t.Errorf("%s is held for %q, %v; want n1", mac, name, err)
		}
	}
}
