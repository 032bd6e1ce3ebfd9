// Package keyring loads, makes and renews the overlord's own keys and certificates.
package keyring

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// Due reports whether the root or one of the overlord's own certificates must be renewed.
func (k *Keys) Due(now time.Time) bool {
	op := k.Operator.Load() // nil without the root's key
	return k.Root != nil && pki.Due(k.NewestRoot(), now) || pki.Due(k.Issuing.Load().Cert, now) || pki.Due(k.Server.Load().Leaf, now) || op != nil && pki.Due(op, now)
}

// Keys are the overlord's own keys and certificates.
type Keys struct {
	dir  *pki.Dir
	name string
	dns  []string
	ips  []net.IP

	// The root as of the start. Every renewed root has the same key; see NewestRoot.
	Root     *pki.Authority    // nil without the root's key
	RootCert *x509.Certificate // nil until a sub-overlord has enrolled
	Newest   atomic.Pointer[x509.Certificate]

	LogKey   ed25519.PrivateKey
	Issuing  atomic.Pointer[pki.Authority]
	former   atomic.Pointer[[]*x509.Certificate]
	Server   atomic.Pointer[tls.Certificate] // chain: leaf, root
	Sub      *subKeys                        // nil except at a sub-overlord
	Operator atomic.Pointer[x509.Certificate]

	Disowned bool // issuing CAs from before this start are no longer trusted
}

// Load reads the keys of a state directory, creates missing ones, and renews those due at now.
func Load(dir *pki.Dir, c settings.Config, now time.Time) (*Keys, error) {
	k := &Keys{dir: dir, name: c.Name}
	k.dns, k.ips = sans(c)
	if err := k.loadRoot(now); err != nil {
		return nil, err
	}
	k.RootCert = k.Root.Cert
	if err := k.loadLogKey(); err != nil {
		return nil, err
	}
	return k, k.Renew(now)
}

// sans returns the DNS names and IP addresses for the overlord's certificate.
func sans(c settings.Config) (dns []string, ips []net.IP) {
	names := slices.Clone(c.Names)
	if host, err := os.Hostname(); err == nil {
		names = append(names, host)
	}
	names = append(names, c.Name, "localhost", "127.0.0.1", "::1")
	for _, n := range names {
		if ip := net.ParseIP(n); ip != nil {
			ips = append(ips, ip)
		} else {
			dns = append(dns, n)
		}
	}
	slices.Sort(dns)
	return slices.Compact(dns), ips
}

func (k *Keys) loadRoot(now time.Time) error {
	key, cert, err := k.readPair(statedir.RootKey, statedir.RootCert)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errHalf) && k.storeNeverOpened() {
		root, err := pki.NewRoot(now)
		if err != nil {
			return err
		}
		k.Root = root
		return k.writePair(statedir.RootKey, statedir.RootCert, root.Key, root.Cert)
	}
	if err != nil {
		return err
	}
	k.Root, err = k.RenewRoot(&pki.Authority{Cert: cert, Key: key}, now)
	return err
}

// storeNeverOpened reports whether no store was ever opened here, so that nobody has seen a signature of the root.
func (k *Keys) storeNeverOpened() bool {
	_, err := k.dir.Root().Stat(statedir.Store)
	_, cerr := k.dir.Root().Stat(statedir.Checkpoint) // the store may be elsewhere
	return errors.Is(err, fs.ErrNotExist) && errors.Is(cerr, fs.ErrNotExist)
}

// errHalf means that a key and its certificate do not match or one is missing, as after a crash between
// the two writes. Callers recreate the pair where that is safe.
var errHalf = errors.New("incomplete key pair")

// readPair reads a key and its certificate. The error wraps fs.ErrNotExist only if both are missing.
func (k *Keys) readPair(keyFile, certFile string) (crypto.Signer, *x509.Certificate, error) {
	kb, err := k.dir.ReadFile(keyFile)
	cb, cerr := k.dir.ReadFile(certFile)
	if missing := errors.Is(err, fs.ErrNotExist); missing != errors.Is(cerr, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("%w: one of %s and %s is missing; restore it from backup", errHalf, keyFile, certFile)
	}
	if err = errors.Join(err, cerr); err != nil {
		return nil, nil, err
	}
	key, err := pki.ParseKey(kb)
	if err != nil {
		return nil, nil, fmt.Errorf("read %s: %w", keyFile, err)
	}
	certs, err := pki.ParseCerts(cb)
	if err != nil {
		return nil, nil, fmt.Errorf("read %s: %w", certFile, err)
	}
	if !key.PublicKey.Equal(certs[0].PublicKey) {
		return nil, nil, fmt.Errorf("%w: the key %s does not match the certificate %s", errHalf, keyFile, certFile)
	}
	return key, certs[0], nil
}

func (k *Keys) writePair(keyFile, certFile string, key crypto.Signer, certs ...*x509.Certificate) error {
	b, err := pki.MarshalKey(key)
	if err != nil {
		return fmt.Errorf("write %s: %w", keyFile, err)
	}
	if err := k.dir.WriteFile(keyFile, b); err != nil {
		return err
	}
	return k.dir.WriteFile(certFile, pki.MarshalCerts(certs...))
}

func (k *Keys) loadLogKey() error {
	b, err := k.dir.ReadFile(statedir.LogKey)
	if errors.Is(err, fs.ErrNotExist) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return fmt.Errorf("create the audit log key: %w", err)
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return fmt.Errorf("create the audit log key: %w", err)
		}
		k.LogKey = key
		return k.dir.WriteFile(statedir.LogKey, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	}
	if err != nil {
		return err
	}
	block, _ := pem.Decode(b)
	if block == nil {
		return fmt.Errorf("read %s: no PEM block", statedir.LogKey)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return fmt.Errorf("read %s: %w", statedir.LogKey, err)
	}
	ed, ok := key.(ed25519.PrivateKey)
	if !ok {
		return fmt.Errorf("read %s: expected an Ed25519 key, found %T", statedir.LogKey, key)
	}
	k.LogKey = ed
	return nil
}

// Renew renews the root, the issuing CA, the server certificate and root's operator certificate if they
// are missing, two thirds through their life, or not valid yet. It runs at startup, when one is due, and
// once an hour.
func (k *Keys) Renew(now time.Time) error {
	root, err := k.RenewRoot(k.Authority(), now)
	if err != nil {
		return err
	}
	k.Newest.Store(root.Cert)
	if err := k.renewIssuing(now); err != nil {
		return fmt.Errorf("renew the issuing CA: %w", err)
	}
	leaf, key, err := k.renewLeaf(statedir.TLSKey, statedir.TLSCert, pki.Template{
		Identity: pki.Identity{Role: pki.Overlord, Name: k.name}, DNS: k.dns, IPs: k.ips,
	}, now)
	if err != nil {
		return fmt.Errorf("renew the overlord's certificate: %w", err)
	}
	k.Server.Store(&tls.Certificate{Certificate: [][]byte{leaf.Raw, root.Cert.Raw}, PrivateKey: key, Leaf: leaf})
	op, _, err := k.renewLeaf(statedir.OperatorKey, statedir.OperatorCert, pki.Template{
		Identity: pki.Identity{Role: pki.Operator, Name: caller.Root},
	}, now)
	if err != nil {
		return fmt.Errorf("renew root's operator certificate: %w", err)
	}
	k.Operator.Store(op)
	return nil
}

func (k *Keys) renewIssuing(now time.Time) error {
	if err := k.loadFormer(); err != nil {
		return err
	}
	key, cert, err := k.readPair(statedir.IssuingKey, statedir.IssuingCert)
	if err == nil && !pki.Due(cert, now) {
		k.Issuing.Store(&pki.Authority{Cert: cert, Key: key})
		return nil
	}
	switch { // keep the key, as a sub-overlord does, so that the machines' certificates stay valid
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, errHalf):
		if key, err = pki.NewKey(); err != nil {
			return err
		}
	case err != nil:
		return err
	}
	if cert, err = k.Authority().NewIssuing(k.name, key.Public(), now); err != nil {
		return err
	}
	// Write it before using it: if it were lost, the machines that it signed would have to enrol again.
	if err := k.writePair(statedir.IssuingKey, statedir.IssuingCert, key, cert, k.NewestRoot()); err != nil {
		return err
	}
	k.Issuing.Store(&pki.Authority{Cert: cert, Key: key})
	return nil
}

// maxFormer limits the former issuing CAs with other keys, as a restore leaves them. Together with the
// current one they make the most certificates that a file may hold.
const maxFormer = 15

// loadFormer reads the former issuing CAs, whose machines may still be enrolled.
func (k *Keys) loadFormer() error {
	var certs []*x509.Certificate
	b, err := k.dir.ReadFile(statedir.FormerCerts)
	if err == nil {
		if certs, err = pki.ParseCerts(b); err != nil {
			return fmt.Errorf("read %s: %w", statedir.FormerCerts, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	k.former.Store(&certs)
	return nil
}

// retire adds an issuing CA to the former ones, unless its key is among them.
func (k *Keys) retire(cert *x509.Certificate) error {
	if slices.ContainsFunc(*k.former.Load(), func(c *x509.Certificate) bool { return sameKey(c, cert) }) {
		return nil
	}
	all := append(slices.Clone(*k.former.Load()), cert)
	all = all[max(len(all)-maxFormer, 0):]
	if err := k.dir.WriteFile(statedir.FormerCerts, pki.MarshalCerts(all...)); err != nil {
		return err
	}
	k.former.Store(&all)
	return nil
}

func sameKey(a, b *x509.Certificate) bool { return bytes.Equal(a.SubjectKeyId, b.SubjectKeyId) }

// IssuerOf returns the issuing CA of ours that signed a leaf, or nil.
func (k *Keys) IssuerOf(leaf *x509.Certificate) *x509.Certificate {
	if c := k.Issuing.Load().Cert; bytes.Equal(c.SubjectKeyId, leaf.AuthorityKeyId) {
		return c
	}
	for _, c := range *k.former.Load() {
		if bytes.Equal(c.SubjectKeyId, leaf.AuthorityKeyId) {
			return c
		}
	}
	return nil
}

// renewLeaf returns a fresh leaf under the root that matches t. It reuses the stored one if it can.
func (k *Keys) renewLeaf(keyFile, certFile string, t pki.Template, now time.Time) (*x509.Certificate, crypto.Signer, error) {
	key, cert, err := k.readPair(keyFile, certFile)
	if err == nil && !pki.Due(cert, now) && matchesTemplate(cert, t) {
		return cert, key, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errHalf) {
		return nil, nil, err
	}
	if err != nil || keyFile != statedir.TLSKey { // install lines pin the TLS key, so it stays
		if key, err = pki.NewKey(); err != nil {
			return nil, nil, err
		}
	}
	t.PublicKey = key.Public()
	if cert, err = k.Authority().Sign(t, now); err != nil {
		return nil, nil, err
	}
	return cert, key, k.writePair(keyFile, certFile, key, cert, k.NewestRoot())
}

func matchesTemplate(cert *x509.Certificate, t pki.Template) bool {
	id, err := pki.IdentityOf(cert)
	return err == nil && id == t.Identity && slices.Equal(cert.DNSNames, t.DNS) &&
		slices.EqualFunc(cert.IPAddresses, t.IPs, func(a, b net.IP) bool { return a.Equal(b) })
}

// Pin returns the pin of the fleet's root.
func (k *Keys) Pin() string { return pki.Pin(k.RootCert) }

// Intervals at which the overlord checks its own certificates for renewal, and checks the clock.
const (
	RenewEvery = time.Hour
	ClockEvery = 5 * time.Second
)

// FirstName returns the name in the overlord's certificate, or "" before the first start.
func FirstName(dir *pki.Dir) (string, error) {
	b, err := dir.ReadFile(statedir.TLSCert)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	certs, err := pki.ParseCerts(b)
	var id pki.Identity
	if err == nil {
		id, err = pki.IdentityOf(certs[0])
	}
	if err != nil {
		return "", fmt.Errorf("read %s: %w", statedir.TLSCert, err)
	}
	return id.Name, nil
}

// LogKeyOf returns the key that signs the audit log.
func LogKeyOf(dir *pki.Dir) (ed25519.PrivateKey, error) {
	if _, err := dir.ReadFile(statedir.LogKey); err != nil {
		return nil, err // loadLogKey would make a new one
	}
	k := &Keys{dir: dir}
	err := k.loadLogKey()
	return k.LogKey, err
}
