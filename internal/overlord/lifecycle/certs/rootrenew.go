package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"

	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// followRoot puts the newest root in force, whichever host or overlord renewed it.
func (cm *Manager) followRoot() error {
	root := cm.Keys.NewestRoot()
	if cm.Keys.Root == nil {
		var err error
		if root, err = cm.learntRoot(root); err != nil {
			return err
		}
	}
	cm.Trust.Learn(root)
	cm.Registrar.SetRoot(root)
	return cm.renewLogKeyCert(root)
}

// learntRoot returns the newest root on a host without its key: known, or one that a peer presented or
// another host sent. It saves and activates a newer one.
func (cm *Manager) learntRoot(known *x509.Certificate) (*x509.Certificate, error) {
	b, err := cm.Dir.ReadFile(statedir.RootCert)
	if err != nil {
		return nil, err
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", statedir.RootCert, err)
	}
	cm.Trust.Learn(certs[0])
	root := cm.Trust.Root()
	if !root.NotAfter.After(known.NotAfter) {
		return known, nil
	}
	if !root.Equal(certs[0]) {
		if err := cm.Dir.WriteFile(statedir.RootCert, pki.MarshalCerts(root)); err != nil {
			return nil, err
		}
	}
	cm.Keys.Newest.Store(root)
	for { // retry if a renewal replaces the certificate meanwhile
		old := cm.Keys.Server.Load()
		next := &tls.Certificate{Certificate: [][]byte{old.Leaf.Raw, root.Raw}, PrivateKey: old.PrivateKey, Leaf: old.Leaf}
		if cm.Keys.Server.CompareAndSwap(old, next) {
			return root, nil
		}
	}
}

// renewLogKeyCert certifies the log key until the root expires. Without the root's key it loads a newer
// statement from the host that has it.
func (cm *Manager) renewLogKeyCert(root *x509.Certificate) error {
	now, err := pki.OpenLogKey(root, cm.Storage.LogKeyStatement())
	if err != nil {
		return fmt.Errorf("read the certificate of the audit log key: %w", err)
	}
	if cm.Keys.Root != nil {
		if now.NotAfter.Equal(root.NotAfter) {
			return nil
		}
		return cm.Storage.CertifyLogKey(cm.Keys.Authority())
	}
	b, err := cm.Dir.ReadFile(statedir.LogCert)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	next, err := pki.OpenLogKey(root, b)
	if err == nil && next.LogID == now.LogID && next.PublicKey.Equal(now.PublicKey) && next.NotAfter.After(now.NotAfter) {
		cm.Storage.LogKeyCert.Store(&b)
	}
	return err
}
