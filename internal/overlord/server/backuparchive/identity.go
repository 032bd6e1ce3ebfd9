package backuparchive

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"

	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/snapshot"
	"dominion/internal/trust/pki"
)

// Identity says whose keys a state directory has.
type Identity struct {
	Name string `json:"name"` // It is the overlord's name, which may differ from its host's.
	Role string `json:"role"`
	Pin  string `json:"pin"` // It is the fingerprint of the fleet's root key.
}

// keys are the parts of a state directory that a store must fit.
type keys struct {
	Identity
	root *x509.Certificate
	log  ed25519.PrivateKey
}

func has(dir *pki.Dir, name string) bool {
	_, err := dir.Root().Lstat(name)
	return !errors.Is(err, fs.ErrNotExist)
}

func readRoot(dir *pki.Dir) (*x509.Certificate, error) {
	b, err := dir.ReadFile(statedir.RootCert)
	if err != nil {
		return nil, err
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", statedir.RootCert, err)
	}
	return certs[0], nil
}

// readKeys checks that a state directory has all keys of its role, each with its certificate from one root key. It
// ignores dates: an overlord renews what has ended.
func readKeys(dir *pki.Dir) (k keys, err error) {
	if k.root, err = readRoot(dir); err != nil {
		return k, err
	}
	if k.Name, err = keyring.FirstName(dir); err != nil {
		return k, err
	}
	k.Pin = pki.Pin(k.root)
	pairs := [][2]string{{statedir.TLSKey, statedir.TLSCert}, {statedir.IssuingKey, statedir.IssuingCert}}
	switch {
	case has(dir, statedir.Parent):
		k.Role = RoleSub
	case has(dir, fileJoined) && !has(dir, statedir.RootKey):
		k.Role = RoleStandby
	default:
		k.Role, pairs = RoleOverlord, append(pairs, [2]string{statedir.RootKey, statedir.RootCert})
	}
	for _, pair := range pairs {
		if err := checkPair(dir, pair[0], pair[1], k.root); err != nil {
			return k, err
		}
	}
	k.log, err = keyring.LogKeyOf(dir)
	return k, err
}

func checkPair(dir *pki.Dir, keyFile, certFile string, root *x509.Certificate) error {
	key, err := dir.ReadFile(keyFile)
	if err != nil {
		return err
	}
	cert, err := dir.ReadFile(certFile)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("the key %s does not match the certificate %s: %w", keyFile, certFile, err)
	}
	if err := pair.Leaf.CheckSignatureFrom(root); err != nil {
		return fmt.Errorf("%s was not signed by the root key of %s: %w", certFile, statedir.RootCert, err)
	}
	return nil
}

// inspectStore verifies the audit log of a snapshot with the keys and a checkpoint from outside, and checks that
// the root key signed its revocation list.
func (k keys) inspectStore(ctx context.Context, path string, checkpoint []byte, progress snapshot.Progress,
) (snapshot.Contents, error) {
	opt := store.Options{Overlord: k.Name, LogKey: k.log, Outside: func() ([]byte, error) { return checkpoint, nil }}
	c, err := snapshot.InspectSnapshot(ctx, path, opt, progress)
	if err != nil {
		return c, fmt.Errorf("check the copy of the store: %w", err)
	}
	if c.Revocations != nil {
		if _, err := pki.ParseRevocations(k.root, c.Revocations); err != nil {
			return c, fmt.Errorf("the store's revocation list cannot be verified with this overlord's root "+
				"certificate: %w", err)
		}
	}
	return c, nil
}
