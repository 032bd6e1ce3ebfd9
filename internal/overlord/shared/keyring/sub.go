package keyring

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// LoadSub reads a sub-overlord's keys and creates missing ones. RootCert is nil until it has enrolled.
func LoadSub(dir *pki.Dir, c settings.Config) (*Keys, error) {
	k := &Keys{dir: dir, name: c.Name}
	k.former.Store(new([]*x509.Certificate))
	key, err := dir.LoadOrCreateKey(statedir.TLSKey)
	if err != nil {
		return nil, err
	}
	issuingKey, err := dir.LoadOrCreateKey(statedir.IssuingKey)
	if err != nil {
		return nil, err
	}
	if err := k.loadLogKey(); err != nil {
		return nil, err
	}
	k.Sub = &subKeys{TLS: key, Issuing: issuingKey}
	return k, k.loadSubCerts()
}

// subKeys are a sub-overlord's keys. They never change; renewal only replaces their certificates.
type subKeys struct {
	TLS, Issuing *ecdsa.PrivateKey
}

// loadSubCerts reads the granted certificates. tls.crt is written last; if it is missing, all are
// requested again.
func (k *Keys) loadSubCerts() error {
	if _, err := k.dir.Root().Stat(statedir.TLSCert); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var root, issuing, leaf []*x509.Certificate
	for _, f := range []struct {
		name string
		to   *[]*x509.Certificate
	}{{statedir.RootCert, &root}, {statedir.IssuingCert, &issuing}, {statedir.TLSCert, &leaf}} {
		b, err := k.dir.ReadFile(f.name)
		if err != nil {
			return err
		}
		if *f.to, err = pki.ParseCerts(b); err != nil {
			return fmt.Errorf("read %s: %w", f.name, err)
		}
	}
	if !k.Sub.TLS.PublicKey.Equal(leaf[0].PublicKey) || !k.Sub.Issuing.PublicKey.Equal(issuing[0].PublicKey) {
		return fmt.Errorf("%s or %s does not match its key; restore it from backup",
			statedir.TLSCert, statedir.IssuingCert)
	}
	if err := pki.VerifyIssuing(root[0], issuing[0]); err != nil {
		return fmt.Errorf("read %s: %w", statedir.IssuingCert, err)
	}
	k.useSub(root[0], leaf[0], issuing[0])
	return nil
}

// useSub activates the certificates. RootCert stays the first root, whose key verifies later grants.
func (k *Keys) useSub(root, leaf, issuing *x509.Certificate) {
	if k.RootCert == nil {
		k.RootCert = root
	}
	k.Newest.Store(root)
	k.Issuing.Store(&pki.Authority{Cert: issuing, Key: k.Sub.Issuing})
	k.Server.Store(&tls.Certificate{Certificate: [][]byte{leaf.Raw, root.Raw}, PrivateKey: k.Sub.TLS, Leaf: leaf})
}

// SaveGrant writes the granted certificates and activates them.
func (k *Keys) SaveGrant(g pki.OverlordGrant) error {
	for _, f := range []struct {
		name string
		b    []byte
	}{
		{statedir.RootCert, pki.MarshalCerts(g.Root)},
		{statedir.IssuingCert, pki.MarshalCerts(g.Issuing, g.Root)},
		{statedir.LogCert, g.LogKey},
		{statedir.TLSCert, pki.MarshalCerts(g.Leaf, g.Root)}, // last: see loadSubCerts
	} {
		if err := k.dir.WriteFile(f.name, f.b); err != nil {
			return err
		}
	}
	k.useSub(g.Root, g.Leaf, g.Issuing)
	return nil
}

// RenewAt returns when a sub-overlord renews its certificates. The times are spread, so that those that
// joined together do not renew together. The zero time means at once: a certificate is not valid yet, so
// nobody trusts it.
func (k *Keys) RenewAt() time.Time {
	return firstDue(k.Server.Load().Leaf, k.Issuing.Load().Cert, time.Now(), pki.SpreadAt)
}

func firstDue(leaf, issuing *x509.Certificate, now time.Time, at func(*x509.Certificate) time.Time) time.Time {
	if now.Before(leaf.NotBefore) || now.Before(issuing.NotBefore) {
		return time.Time{}
	}
	a, b := at(leaf), at(issuing)
	if a.Before(b) {
		return a
	}
	return b
}

// CheckNewer guards against a relay that replays an old grant. It refuses a grant that expires before the
// current certificates, or that is no fresher although they are due. It ignores the expiry of one that is
// not valid yet.
func (k *Keys) CheckNewer(g pki.OverlordGrant, now time.Time) error {
	leaf, issuing := k.Server.Load().Leaf, k.Issuing.Load().Cert
	before := func(came, have *x509.Certificate) bool {
		return came.NotAfter.Before(have.NotAfter) && !now.Before(have.NotBefore)
	}
	due := firstDue(leaf, issuing, now, pki.RenewAt)
	switch {
	case before(g.Leaf, leaf) || before(g.Issuing, issuing):
		return errors.New("the received certificates expire before the current ones")
	case !now.Before(due) && !firstDue(g.Leaf, g.Issuing, now, pki.RenewAt).After(due):
		return errors.New("the received certificates are not newer than the current ones")
	}
	return nil
}
