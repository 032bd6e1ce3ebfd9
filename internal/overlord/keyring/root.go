package keyring

import (
	"crypto/x509"
	"fmt"
	"time"

	"dominion/internal/overlord/statedir"
	"dominion/internal/pki"
)

// The root does not end: the host of its key signs it anew, with the same key and name,
// after two thirds of its life. Everybody else learns the newer one where it is shown: in
// the chains of overlords' certificates and of renewals (pki.Trust).

// NewestRoot is the root as it was signed last, as far as is known here.
func (k *Keys) NewestRoot() *x509.Certificate {
	if c := k.Newest.Load(); c != nil {
		return c
	}
	return k.RootCert
}

// Authority is the root as it signs now; only where its key is.
func (k *Keys) Authority() *pki.Authority {
	return &pki.Authority{Cert: k.NewestRoot(), Key: k.Root.Key}
}

// RenewRoot returns the root, signed anew if that is due or if it is not valid yet.
func (k *Keys) RenewRoot(root *pki.Authority, now time.Time) (*pki.Authority, error) {
	if !pki.Due(root.Cert, now) {
		return root, nil
	}
	next, err := root.RenewRoot(now)
	if err == nil { // used once it is on the disk: what it signs may end later than the old one
		err = k.dir.WriteFile(statedir.RootCert, pki.MarshalCerts(next.Cert))
	}
	if err != nil {
		return nil, fmt.Errorf("sign the root anew: %w", err)
	}
	return next, nil
}
