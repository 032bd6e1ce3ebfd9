package overlord

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"dominion/internal/pki"
)

// The root does not end: the host of its key signs it anew, with the same key and name,
// after two thirds of its life. Everybody else learns the newer one where it is shown: in
// the chains of overlords' certificates and of renewals (pki.Trust).

// newestRoot is the root as it was signed last, as far as is known here.
func (k *keys) newestRoot() *x509.Certificate {
	if c := k.newest.Load(); c != nil {
		return c
	}
	return k.rootCert
}

// authority is the root as it signs now; only where its key is.
func (k *keys) authority() *pki.Authority {
	return &pki.Authority{Cert: k.newestRoot(), Key: k.root.Key}
}

// renewRoot returns the root, signed anew if that is due or if it is not valid yet.
func (k *keys) renewRoot(root *pki.Authority, now time.Time) (*pki.Authority, error) {
	if !pki.Due(root.Cert, now) {
		return root, nil
	}
	next, err := root.RenewRoot(now)
	if err == nil { // used once it is on the disk: what it signs may end later than the old one
		err = k.dir.WriteFile(fileRootCert, pki.MarshalCerts(next.Cert))
	}
	if err != nil {
		return nil, fmt.Errorf("sign the root anew: %w", err)
	}
	return next, nil
}

// followRoot puts a root in force that was signed anew: here, on another host of this
// overlord, or above.
func (o *Overlord) followRoot() error {
	root := o.keys.newestRoot()
	if o.keys.root == nil {
		var err error
		if root, err = o.learntRoot(root); err != nil {
			return err
		}
	}
	o.trust.Learn(root)
	o.registrar.SetRoot(root)
	return o.renewLogKeyCert(root)
}

// learntRoot returns the newest root where its key is not: the one known, or one that was
// shown to this overlord or written by another host.
func (o *Overlord) learntRoot(known *x509.Certificate) (*x509.Certificate, error) {
	b, err := o.dir.ReadFile(fileRootCert)
	if err != nil {
		return nil, err
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", fileRootCert, err)
	}
	o.trust.Learn(certs[0])
	root := o.trust.Root()
	if !root.NotAfter.After(known.NotAfter) {
		return known, nil
	}
	if !root.Equal(certs[0]) {
		if err := o.dir.WriteFile(fileRootCert, pki.MarshalCerts(root)); err != nil {
			return nil, err
		}
	}
	o.keys.newest.Store(root)
	for { // a renewal may come in between
		old := o.keys.server.Load()
		next := &tls.Certificate{Certificate: [][]byte{old.Leaf.Raw, root.Raw}, PrivateKey: old.PrivateKey, Leaf: old.Leaf}
		if o.keys.server.CompareAndSwap(old, next) {
			return root, nil
		}
	}
}

// renewLogKeyCert has the log key certified for as long as the root lasts, or reads what
// the host of the root's key has certified meanwhile.
func (o *Overlord) renewLogKeyCert(root *x509.Certificate) error {
	now, err := pki.OpenLogKey(root, o.storage.logKeyStatement())
	if err != nil {
		return fmt.Errorf("read the statement about the log key: %w", err)
	}
	if o.keys.root != nil {
		if now.NotAfter.Equal(root.NotAfter) {
			return nil
		}
		return o.storage.certifyLogKey(o.keys.authority())
	}
	b, err := o.dir.ReadFile(fileLogCrt)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	next, err := pki.OpenLogKey(root, b)
	if err == nil && next.LogID == now.LogID && next.PublicKey.Equal(now.PublicKey) && next.NotAfter.After(now.NotAfter) {
		o.storage.logKeyCert.Store(&b)
	}
	return err
}

// certifyLogKey lets the root say whose the log key is, for as long as the root lasts.
func (k *storage) certifyLogKey(root *pki.Authority) error {
	cert, err := pki.SignLogKey(root, pki.LogKey{LogID: k.logKey.LogID, Overlord: k.logKey.Overlord, PublicKey: k.logKey.Public, NotAfter: root.Cert.NotAfter})
	if err != nil {
		return fmt.Errorf("certify the log key: %w", err)
	}
	k.logKeyCert.Store(&cert)
	return nil
}

// logKeyStatement is the root's word for the log key; nil at a sub-overlord that has not
// enrolled yet.
func (k *storage) logKeyStatement() []byte {
	if b := k.logKeyCert.Load(); b != nil {
		return *b
	}
	return nil
}
