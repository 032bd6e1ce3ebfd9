package overlord

import (
	"crypto/x509"
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/fleettest/wait"
	"dominion/internal/pki"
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
			first, err := loadKeys(dir, Config{Name: "dc1"}, now.Add(made))
			if err != nil {
				t.Fatal(err)
			}
			k, err := loadKeys(dir, Config{Name: "dc1"}, now)
			if err != nil {
				t.Fatal(err)
			}
			if k.pin() != first.pin() || pki.Due(k.rootCert, now) || !k.rootCert.Equal(k.newestRoot()) {
				t.Errorf("the root of %s is valid from %s to %s; want one that was signed anew with the key of %s", k.pin(), k.rootCert.NotBefore, k.rootCert.NotAfter, first.pin())
			}
			for _, c := range []*x509.Certificate{k.server.Load().Leaf, k.issuing.Load().Cert} {
				if now.Before(c.NotBefore) || c.NotAfter.Before(now.Add(pki.OverlordLife/3)) {
					t.Errorf("%s is valid from %s to %s", c.Subject, c.NotBefore, c.NotAfter)
				}
			}
		})
	}
}

// The root is signed anew while overlords run: the one below learns it from its session,
// shows it to its own machines, and keeps it.
func TestRootReachesSubOverlords(t *testing.T) {
	t.Parallel()
	top := started(t, Config{Name: "top"})
	low := below(t, top, top, "low")
	old, now := top.keys.newestRoot(), time.Now()
	next, err := top.keys.renewRoot(top.keys.authority(), now.Add(7*aYear))
	if err != nil {
		t.Fatal(err)
	}
	top.keys.newest.Store(next.Cert)
	if err := top.keys.renew(now); err != nil {
		t.Fatal(err)
	}
	top.watchEnds(t.Context(), now)
	if k, err := pki.OpenLogKey(old, top.storage.logKeyStatement()); err != nil || !k.NotAfter.Equal(next.Cert.NotAfter) {
		t.Errorf("the statement about the log key ends at %s, %v; want %s", k.NotAfter, err, next.Cert.NotAfter)
	}
	low.parent.agent.Reconnect(t.Context())
	wait.Until(t, "low knows the newer root", func() bool { return low.trust.Root().Equal(next.Cert) })
	low.watchEnds(t.Context(), now)
	b, err := low.dir.ReadFile(fileRootCert)
	if err != nil {
		t.Fatal(err)
	}
	kept, err := pki.ParseCerts(b)
	if err != nil || !kept[0].Equal(next.Cert) {
		t.Errorf("low keeps a root that ends at %s, %v; want %s", kept[0].NotAfter, err, next.Cert.NotAfter)
	}
	if shown := low.keys.server.Load().Certificate; string(shown[len(shown)-1]) != string(next.Cert.Raw) {
		t.Error("low shows its machines the old root")
	}
}
