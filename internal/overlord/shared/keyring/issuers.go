package keyring

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"dominion/call"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// Issuers returns this overlord's known issuing CAs, the current one first.
func (k *Keys) Issuers() []*x509.Certificate {
	a := k.Issuing.Load()
	if a == nil {
		return nil
	}
	return append([]*x509.Certificate{a.Cert}, *k.former.Load()...)
}

// AdoptIssuers adds our issuing CAs among certs, except present, to the former ones: machines still hold
// certificates that they signed.
func (k *Keys) AdoptIssuers(certs []*x509.Certificate, present *x509.Certificate) error {
	for _, c := range slices.Backward(certs) { // oldest first, the order in which retire keeps them
		if sameKey(c, present) || !bytes.Equal(c.RawSubject, present.RawSubject) || pki.VerifyIssuing(k.RootCert, c) != nil {
			continue
		}
		if err := k.retire(c); err != nil {
			return err
		}
	}
	return nil
}

// Disown reports whether somebody removed the issuing CA and all former ones, as after a key theft. The
// machines that they signed are no longer trusted. A marker file keeps this state across restarts until
// the store has the new CA.
func Disown(dir *pki.Dir) (bool, error) {
	if _, err := dir.Root().Stat(statedir.Disowned); err == nil {
		return true, nil
	}
	for _, name := range []string{statedir.IssuingKey, statedir.IssuingCert, statedir.FormerCerts} {
		if _, err := dir.Root().Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
	}
	return true, dir.WriteFile(statedir.Disowned, nil)
}

// EndDisowning removes the marker that Disown wrote.
func (k *Keys) EndDisowning() error {
	k.Disowned = false
	if err := k.dir.Root().Remove(statedir.Disowned); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("activate the new issuing CA: %w", err)
	}
	return nil
}

// VerifyMinion admits a machine whose certificate was signed by one of our issuing CAs.
func (k *Keys) VerifyMinion(leaf *x509.Certificate, verify func([]*x509.Certificate) (pki.Verified, error)) error {
	issuer := k.IssuerOf(leaf)
	if issuer == nil {
		return call.Errorf(call.Denied, "the certificate was not issued by this overlord (issuer %q)",
			leaf.Issuer.CommonName)
	}
	v, err := verify([]*x509.Certificate{leaf, issuer})
	if err != nil {
		return err
	}
	if v.Identity.Role != pki.Minion {
		return call.Errorf(call.Denied, "%s is not a machine", v.Identity)
	}
	return nil
}
