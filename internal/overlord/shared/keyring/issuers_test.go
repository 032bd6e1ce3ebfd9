package keyring

import (
	"crypto/x509"
	"errors"
	"slices"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

func TestOnlyOurOwnIssuersAreAdopted(t *testing.T) {
	t.Parallel()
	k := loadKeys(t, emptyDir(t))
	stranger, err := pki.NewRoot(time.Now())
	must(t, err)
	present, former := k.Issuing.Load().Cert, newIssuing(t, k.Root, "dc1").Cert
	offered := []*x509.Certificate{
		present, former, newIssuing(t, k.Root, "dc2").Cert, newIssuing(t, stranger, "dc1").Cert,
	}
	must(t, k.AdoptIssuers(offered, present))
	if got := loadKeys(t, k.dir).Issuers(); !slices.EqualFunc(got, offered[:2], (*x509.Certificate).Equal) {
		t.Errorf("%d issuers after a restart; want the present and the former one", len(got))
	}

	block(t, k.dir, statedir.FormerCerts)
	wantError(t, k.AdoptIssuers([]*x509.Certificate{newIssuing(t, k.Root, "dc1").Cert}, present), "former.crt")
	if n := len(k.Issuers()); n != 2 {
		t.Errorf("%d issuers; want only the 2 that were saved", n)
	}
}

func TestRemovedIssuersStayDisownedUntilTheNewOneIsStored(t *testing.T) {
	t.Parallel()
	k := loadKeys(t, emptyDir(t))
	check := func(when string, want bool) {
		t.Helper()
		if got, err := Disown(k.dir); got != want || err != nil {
			t.Errorf("Disown %s = %v, %v; want %v", when, got, err, want)
		}
	}
	remove(t, k.dir, statedir.IssuingKey)
	check("without the key alone", false)
	remove(t, k.dir, statedir.IssuingCert)
	check("without all files", true)
	k = loadKeys(t, k.dir)
	check("after a restart with a new CA", true)
	must(t, errors.Join(k.EndDisowning(), k.EndDisowning()))
	check("after its end", false)

	block(t, k.dir, statedir.Disowned)
	wantError(t, k.EndDisowning(), "activate the new issuing CA")
}

func TestOnlyMachinesOfOurIssuersAreAdmitted(t *testing.T) {
	t.Parallel()
	k := loadKeys(t, emptyDir(t))
	present, former := k.Issuing.Load(), newIssuing(t, k.Root, "dc1")
	must(t, k.retire(former.Cert))
	for _, tt := range []struct {
		name    string
		ca      *pki.Authority
		role    pki.Role
		verdict error
		want    call.Code
	}{
		{"present CA", present, pki.Minion, nil, call.OK},
		{"former CA", former, pki.Minion, nil, call.OK},
		{"CA of another overlord", newIssuing(t, k.Root, "dc2"), pki.Minion, nil, call.Denied},
		{"revoked", present, pki.Minion, call.Errorf(call.Revoked, "revoked"), call.Revoked},
		{"operator", present, pki.Operator, nil, call.Denied},
	} {
		err := k.VerifyMinion(signMachine(t, tt.ca), func(chain []*x509.Certificate) (pki.Verified, error) {
			if !chain[1].Equal(tt.ca.Cert) {
				t.Errorf("%s: it is verified under another CA", tt.name)
			}
			return pki.Verified{Identity: pki.Identity{Role: tt.role, Name: "m01"}}, tt.verdict
		})
		if call.CodeOf(err) != tt.want {
			t.Errorf("%s: %v; want %s", tt.name, err, tt.want)
		}
	}
}
