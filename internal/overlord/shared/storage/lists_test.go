package storage_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

func (s *site) signList(list *pki.RevocationList) pki.SignedList {
	s.t.Helper()
	signed, err := pki.SignRevocations(s.keys.Root, list)
	must(s.t, err)
	return pki.SignedList{Signed: signed, List: list}
}

func (s *site) changeTo(list *pki.RevocationList) storage.ListChange {
	signed := s.signList(list)
	return storage.ListChange{
		Root: s.keys.RootCert, Actor: "overlord/top", Look: func() (time.Time, bool) { return time.Now(), true },
		Next: func(*pki.RevocationList) (pki.SignedList, error) { return signed, nil },
	}
}

// storeList stores a list, after it has seen each fault of the store reach the caller.
func (s *site) storeList(ch storage.ListChange) (revoked []pki.Identity) {
	s.t.Helper()
	s.sweep(func() (err error) {
		_, revoked, err = s.StoreList(s.t.Context(), ch)
		return err
	})
	return revoked
}

// addTokens stores a token for each identity. Its id is the name.
func (s *site) addTokens(ids ...pki.Identity) {
	s.t.Helper()
	s.update(func(tx storage.EnrolTx) (err error) {
		for _, id := range ids {
			token := enrol.Token{ID: id.Name, Name: id.Name, Role: id.Role, Uses: 1, Expires: time.Now().Add(time.Hour)}
			err = errors.Join(err, tx.PutToken(token))
		}
		return err
	})
}

func (s *site) wantTokens(want ...string) {
	s.t.Helper()
	tokens, err := s.DB.Tokens(s.t.Context())
	must(s.t, err)
	var got []string
	for _, token := range tokens {
		got = append(got, token.ID)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.t.Errorf("tokens %q; want %q", got, want)
	}
}

func TestListFromAboveRevokesCertificatesGrantedHere(t *testing.T) {
	t.Parallel()
	s, now := newSite(t), time.Now()
	web1, row := s.grant("minion/web1", now)
	s.grant("minion/web2", now)
	alice, _ := s.sign("operator/alice", now)
	s.addTokens(operator("alice").Identity, machine("web1"))
	list := pki.NewRevocations().Add(now, pki.Revoke(web1, "stolen"), pki.Revoke(alice, "left"))
	if got := s.storeList(s.changeTo(list)); !slices.Equal(got, []pki.Identity{machine("web1")}) {
		t.Errorf("revoked %v; want web1", got)
	}
	if c, err := s.DB.Cert(t.Context(), row.Serial); err != nil || c.Revoked.IsZero() || c.Reason != "stolen" {
		t.Errorf("web1 was revoked at %v for %q, %v", c.Revoked, c.Reason, err)
	}
	s.wantTokens()

	// A token that was made after the revocation is a new decision, and outlasts later lists.
	s.addTokens(operator("alice").Identity, machine("web1"))
	s.storeList(s.changeTo(list.Add(now)))
	s.wantTokens("alice", "web1")
	s.storeList(s.changeTo(list))
	if stored, err := s.DB.Revocations(t.Context()); stored.Number != 2 || len(s.audited("revocations")) != 2 {
		t.Errorf("list %d is stored, %v; want the older one ignored", stored.Number, err)
	}
}

func TestClockInDoubtRevokesCertificatesThatSeemExpired(t *testing.T) {
	t.Parallel()
	s, now := newSite(t), time.Now()
	web1, _ := s.grant("minion/web1", now)
	ch := s.changeTo(pki.NewRevocations().Add(now, pki.Revoke(web1, "stolen")))
	ch.Look = func() (time.Time, bool) { return now.AddDate(5, 0, 0), false }
	if got := s.storeList(ch); len(got) != 1 {
		t.Errorf("revoked %v; want web1", got)
	}

	_, damaged := s.sign("minion/web2", now)
	damaged.DER = []byte("damaged")
	s.update(func(tx storage.EnrolTx) error { return tx.PutCert(damaged) })
	_, _, err := s.StoreList(t.Context(), s.changeTo(pki.NewRevocations().Add(now).Add(now)))
	wantError(t, err, "stored certificate "+damaged.Serial)
}

func TestRevocationsLostInARestoreKeepMachinesOut(t *testing.T) {
	t.Parallel()
	s, now := newSite(t), time.Now()
	s.grant("minion/known", now)
	renewed, _ := s.sign("minion/known", now)
	lost, _ := s.sign("minion/lost", now)
	s.addTokens(machine("known"), machine("lost"), machine("other"))
	ch := s.changeTo(pki.NewRevocations().Add(now, pki.Revoke(renewed, "sold"), pki.Revoke(lost, "stolen")))
	ch.Lost = true
	s.storeList(ch)
	s.wantTokens("other")
	rows, err := s.Certs(t.Context(), pki.Minion, func(string) bool { return true })
	if err != nil || len(rows) != 2 || rows[1].Fingerprint != pki.FingerprintOf(lost) || rows[1].Reason != "stolen" {
		t.Errorf("certificates %+v, %v; want a revoked one only for the name that the store lacked", rows, err)
	}
}
