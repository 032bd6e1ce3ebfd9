package keyring

import (
	"crypto/x509"
	"fmt"
	"time"

	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// The root never expires: after two thirds of its life, the host of its key signs it again with the same
// key and name. Everybody else learns the new one from the chains of overlords and of renewals
// (pki.Trust).

// NewestRoot returns the newest root certificate that this host knows.
func (k *Keys) NewestRoot() *x509.Certificate {
	if c := k.Newest.Load(); c != nil {
		return c
	}
	return k.RootCert
}

// Authority returns the newest root with its key. Root must not be nil.
func (k *Keys) Authority() *pki.Authority {
	return &pki.Authority{Cert: k.NewestRoot(), Key: k.Root.Key}
}

// RenewRoot returns the root, signed again if it is due or not valid yet.
func (k *Keys) RenewRoot(root *pki.Authority, now time.Time) (*pki.Authority, error) {
	if !pki.Due(root.Cert, now) {
		return root, nil
	}
	next, err := root.RenewRoot(now)
	if err == nil { // write it before using it: its certificates may outlast the old root
		err = k.dir.WriteFile(statedir.RootCert, pki.MarshalCerts(next.Cert))
	}
	if err != nil {
		return nil, fmt.Errorf("renew the root certificate: %w", err)
	}
	return next, nil
}
