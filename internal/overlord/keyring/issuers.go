package keyring

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"dominion/call"
	"dominion/internal/overlord/statedir"
	"dominion/internal/pki"
)

// Issuers returns the issuing CAs of ours that are known, the present one first.
func (k *Keys) Issuers() []*x509.Certificate {
	a := k.Issuing.Load()
	if a == nil {
		return nil
	}
	return append([]*x509.Certificate{a.Cert}, *k.former.Load()...)
}

// Adopt keeps issuing CAs of ours, beside the present one, that are not among the former ones:
// machines have certificates of them.
func (k *Keys) Adopt(certs []*x509.Certificate, present *x509.Certificate) error {
	for _, c := range slices.Backward(certs) { // the oldest first, as retire does
		if sameKey(c, present) || !bytes.Equal(c.RawSubject, present.RawSubject) || pki.VerifyIssuing(k.RootCert, c) != nil {
			continue
		}
		if err := k.retire(c); err != nil {
			return err
		}
	}
	return nil
}

// Disown reports whether somebody removed the issuing CA with all before it, because its key
// was stolen: no machine that it has signed is believed any more. That is so until the store
// names the next one, however many starts it takes.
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

// EndDisowning ends what disown began.
func (k *Keys) EndDisowning() error {
	k.Disowned = false
	if err := k.dir.Root().Remove(statedir.Disowned); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("take the new issuing CA into use: %w", err)
	}
	return nil
}

// VerifyMinion admits a machine with a certificate of one of our issuing CAs.
func (k *Keys) VerifyMinion(leaf *x509.Certificate, verify func([]*x509.Certificate) (pki.Verified, error)) error {
	issuer := k.IssuerOf(leaf)
	if issuer == nil {
		return call.Errorf(call.Denied, "the certificate was not granted by this overlord (issuer %q)", leaf.Issuer.CommonName)
	}
	v, err := verify([]*x509.Certificate{leaf, issuer})
	if err != nil {
		return err
	}
	if v.Identity.Role != pki.Minion {
		return call.Errorf(call.Denied, "%s is not a minion", v.Identity)
	}
	return nil
}
