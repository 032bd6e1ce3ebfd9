package keyring

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// LoadShared reads the keys of a host that joined another one: all but the root's.
func LoadShared(dir *pki.Dir, c settings.Config) (*Keys, error) {
	k := &Keys{dir: dir, name: c.Name}
	b, err := dir.ReadFile(statedir.RootCert)
	if err != nil {
		return nil, err
	}
	root, err := pki.ParseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", statedir.RootCert, err)
	}
	k.RootCert = root[0]
	if err := k.loadLogKey(); err != nil {
		return nil, err
	}
	return k, k.ReadShared()
}

// ReadShared reloads the shared keys that get renewed: the issuing CA and the TLS certificate.
func (k *Keys) ReadShared() error {
	issuingKey, issuing, err := k.readPair(statedir.IssuingKey, statedir.IssuingCert)
	if err != nil {
		return err
	}
	tlsKey, leaf, err := k.readPair(statedir.TLSKey, statedir.TLSCert)
	if err != nil {
		return err
	}
	known := k.Issuers()
	if err := k.loadFormer(); err != nil { // includes the previous issuing CA
		return err
	}
	if err := k.AdoptIssuers(known, issuing); err != nil {
		return err
	}
	k.Issuing.Store(&pki.Authority{Cert: issuing, Key: issuingKey})
	k.Server.Store(&tls.Certificate{Certificate: [][]byte{leaf.Raw, k.NewestRoot().Raw}, PrivateKey: tlsKey, Leaf: leaf})
	return nil
}

// SleepWhileValid sleeps for most, or until a shared certificate is invalid, as after a clock was ahead.
// It returns false if ctx ends.
func (k *Keys) SleepWhileValid(ctx context.Context, most time.Duration) bool {
	late := time.NewTimer(most)
	defer late.Stop()
	look := time.NewTicker(ClockEvery)
	defer look.Stop()
	for {
		select {
		case <-late.C:
			return true
		case <-look.C:
			now := time.Now()
			for _, c := range []*x509.Certificate{k.Server.Load().Leaf, k.Issuing.Load().Cert} {
				if now.Before(c.NotBefore) || now.After(c.NotAfter) {
					return true
				}
			}
		case <-ctx.Done():
			return false
		}
	}
}

// SharedExpiry returns the time at which the first shared certificate expires.
func (k *Keys) SharedExpiry() time.Time {
	leaf, issuing := k.Server.Load().Leaf.NotAfter, k.Issuing.Load().Cert.NotAfter
	if leaf.Before(issuing) {
		return leaf
	}
	return issuing
}
