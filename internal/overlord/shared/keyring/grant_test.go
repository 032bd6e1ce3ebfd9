package keyring

import (
	"crypto/x509"
	"testing"
	"time"

	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// newSub returns the keys of a sub-overlord that has not enrolled, and what the root grants it.
func newSub(t *testing.T) (*Keys, pki.OverlordGrant) {
	t.Helper()
	k, err := LoadSub(emptyDir(t), dc1())
	must(t, err)
	now := time.Now()
	root, err := pki.NewRoot(now)
	must(t, err)
	g := pki.OverlordGrant{Root: root.Cert, LogKey: []byte("statement")}
	id := pki.Identity{Role: pki.Overlord, Name: "dc1"}
	g.Leaf, err = root.Sign(pki.Template{Identity: id, PublicKey: k.Sub.TLS.Public()}, now)
	must(t, err)
	g.Issuing, err = root.NewIssuing("dc1", k.Sub.Issuing.Public(), now)
	must(t, err)
	return k, g
}

func TestGrantCountsOnlyOnceItIsSavedWhole(t *testing.T) {
	t.Parallel()
	k, g := newSub(t)
	block(t, k.dir, statedir.LogCert)
	wantError(t, k.SaveGrant(g), statedir.LogCert)
	again, err := LoadSub(k.dir, dc1())
	if err != nil || again.RootCert != nil || k.RootCert != nil {
		t.Fatalf("after half a grant: %v; want a sub-overlord that has not enrolled", err)
	}

	must(t, k.dir.Root().RemoveAll(statedir.LogCert))
	must(t, k.SaveGrant(g))
	again, err = LoadSub(k.dir, dc1())
	must(t, err)
	for _, k := range []*Keys{k, again} {
		if !g.Root.Equal(k.RootCert) || !k.Server.Load().Leaf.Equal(g.Leaf) || !k.Issuing.Load().Cert.Equal(g.Issuing) {
			t.Error("the granted certificates are not in force")
		}
	}
}

func TestSubOverlordRefusesDamagedKeys(t *testing.T) {
	t.Parallel()
	putOtherRoot := func(t *testing.T, dir *pki.Dir, name string) {
		root, err := pki.NewRoot(time.Now())
		must(t, err)
		must(t, dir.WriteFile(name, pki.MarshalCerts(root.Cert)))
	}
	for _, tt := range []damagedFile{
		{statedir.TLSKey, garble, "tls.key"},
		{statedir.IssuingKey, garble, "ca/issuing.key"},
		{statedir.LogKey, garble, "read log.key"},
		{statedir.RootCert, remove, "no such file"},
		{statedir.IssuingCert, garble, "read ca/issuing.crt"},
		{statedir.TLSKey, putOtherKey, "does not match its key"},
		{statedir.IssuingKey, remove, "does not match its key"},
		{statedir.RootCert, putOtherRoot, "read ca/issuing.crt"},
	} {
		t.Run(tt.file, func(t *testing.T) {
			t.Parallel()
			k, g := newSub(t)
			must(t, k.SaveGrant(g))
			tt.damage(t, k.dir, tt.file)
			_, err := LoadSub(k.dir, dc1())
			wantError(t, err, tt.want)
		})
	}
}

func TestSubOverlordRenewsWhenEitherCertificateIsDue(t *testing.T) {
	t.Parallel()
	now := time.Now()
	old := &x509.Certificate{NotBefore: now.Add(-aYear), NotAfter: now}
	fresh := &x509.Certificate{NotBefore: now.Add(-pki.Backdate), NotAfter: now.Add(aYear)}
	for _, k := range []*Keys{keysWith(old, fresh), keysWith(fresh, old)} {
		if at := k.RenewAt(); !at.Equal(pki.SpreadAt(old)) {
			t.Errorf("RenewAt = %s; want %s", at, pki.SpreadAt(old))
		}
	}
}
