package keyring

import (
	"crypto/x509"
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/trust/pki"
)

const aYear = 365 * 24 * time.Hour

// An overlord starts with a root that is due, has ended, or is not valid yet: it signs it
// anew, and everything that it grants lasts as long as ever.
func TestRootRenewedAtStart(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, made := range []time.Duration{-7 * aYear, -11 * aYear, 2 * aYear} {
		t.Run(made.String(), func(t *testing.T) {
			dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
			if err != nil {
				t.Fatal(err)
			}
			defer dir.Close()
			first, err := Load(dir, settings.Config{Name: "dc1"}, now.Add(made))
			if err != nil {
				t.Fatal(err)
			}
			k, err := Load(dir, settings.Config{Name: "dc1"}, now)
			if err != nil {
				t.Fatal(err)
			}
			if k.Pin() != first.Pin() || pki.Due(k.RootCert, now) || !k.RootCert.Equal(k.NewestRoot()) {
				t.Errorf("the root of %s is valid from %s to %s; want one that was signed anew with the key of %s", k.Pin(), k.RootCert.NotBefore, k.RootCert.NotAfter, first.Pin())
			}
			for _, c := range []*x509.Certificate{k.Server.Load().Leaf, k.Issuing.Load().Cert} {
				if now.Before(c.NotBefore) || c.NotAfter.Before(now.Add(pki.OverlordLife/3)) {
					t.Errorf("%s is valid from %s to %s", c.Subject, c.NotBefore, c.NotAfter)
				}
			}
		})
	}
}
