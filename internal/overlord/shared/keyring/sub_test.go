package keyring

import (
	"crypto/tls"
	"testing"
	"time"

	"dominion/internal/trust/pki"
)

// A parent that answers with older certificates that hold, or with those at hand.
func TestRenewalIsNewer(t *testing.T) {
	t.Parallel()
	now := time.Now()
	root, err := pki.NewRoot(now.Add(-3 * pki.OverlordLife))
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	grant := func(leafAge, issuingAge time.Duration) (g pki.OverlordGrant) {
		if g.Leaf, err = root.Sign(pki.Template{Identity: pki.Identity{Role: pki.Overlord, Name: "mid"}, PublicKey: key.Public()}, now.Add(-leafAge)); err != nil {
			t.Fatal(err)
		}
		if g.Issuing, err = root.NewIssuing("mid", key.Public(), now.Add(-issuingAge)); err != nil {
			t.Fatal(err)
		}
		return g
	}
	const due = pki.OverlordLife * 3 / 4
	old, young, ahead := due+time.Hour, time.Hour, -500*24*time.Hour
	for _, tt := range []struct {
		name       string
		have, came pki.OverlordGrant
		ok         bool
	}{
		{"fresh", grant(due, due), grant(0, 0), true},
		{"the leaf alone was due", grant(due, young), grant(0, young), true},
		{"not due, the same", grant(young, young), grant(young, young), true},
		{"due, the same", grant(due, due), grant(due, due), false},
		{"due, half", grant(due, due), grant(0, due), false},
		{"older", grant(due, due), grant(old, old), false},
		{"an older issuing CA", grant(due, due), grant(0, old), false},
		{"at hand is not valid yet", grant(ahead, ahead), grant(0, 0), true},
		{"the issuing CA at hand is not valid yet", grant(young, ahead), grant(young, 0), true},
		{"neither is valid yet", grant(ahead, ahead), grant(ahead, ahead), false},
		{"half is not valid yet", grant(ahead, ahead), grant(0, ahead), false},
	} {
		k := &Keys{}
		k.Server.Store(&tls.Certificate{Leaf: tt.have.Leaf})
		k.Issuing.Store(&pki.Authority{Cert: tt.have.Issuing, Key: key})
		if err := k.CheckNewer(tt.came, now); (err == nil) != tt.ok {
			t.Errorf("%s: %v; want it taken: %v", tt.name, err, tt.ok)
		}
	}
}
