package overlord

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

	"dominion/internal/pki"
)

// localOperator is the operator as whom root on the overlord's host gives orders.
const localOperator = "root"

// Files of the state directory (design, section 16).
const (
	fileRootKey, fileRootCert         = "ca/root.key", "ca/root.crt"
	fileIssuingKey, fileIssuingCert   = "ca/issuing.key", "ca/issuing.crt"
	fileTLSKey, fileTLSCert           = "tls.key", "tls.crt"
	fileOperatorKey, fileOperatorCert = "operator.key", "operator.crt"
	fileFormer                        = "ca/former.crt" // issuing CAs with other keys
	fileDisowned                      = "ca/disowned"   // see disown
	fileLogKey                        = "log.key"
	fileCheckpoint                    = "checkpoint"
	fileStore                         = "store.db"
	fileSocket                        = "overlord.sock"
	fileAddress                       = "address"
	filePolicy                        = "policy.yaml"
)

// keys are the overlord's own keys and certificates.
type keys struct {
	dir  *pki.Dir
	name string
	dns  []string
	ips  []net.IP

	// The root as it was at the start: the key of every later one. See newestRoot.
	root     *pki.Authority    // nil where its key is not
	rootCert *x509.Certificate // nil until a sub-overlord has enrolled
	newest   atomic.Pointer[x509.Certificate]

	logKey  ed25519.PrivateKey
	issuing atomic.Pointer[pki.Authority]
	former  atomic.Pointer[[]*x509.Certificate]
	server  atomic.Pointer[tls.Certificate] // chain: leaf, root
	sub     *subKeys                        // nil where the root's key is
	opCert  atomic.Pointer[x509.Certificate]

	disowned bool // the issuing CAs before this start count no more
}

// loadKeys reads the keys of a state directory, and makes those that are
// missing: all of them at the first start. now decides what is due for renewal.
func loadKeys(dir *pki.Dir, c Config, now time.Time) (*keys, error) {
	k := &keys{dir: dir, name: c.Name}
	k.dns, k.ips = sans(c)
	if err := k.loadRoot(now); err != nil {
		return nil, err
	}
	k.rootCert = k.root.Cert
	if err := k.loadLogKey(); err != nil {
		return nil, err
	}
	return k, k.renew(now)
}

// sans returns what the overlord's certificate is good for besides its role.
func sans(c Config) (dns []string, ips []net.IP) {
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

func (k *keys) loadRoot(now time.Time) error {
	key, cert, err := k.pair(fileRootKey, fileRootCert)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errHalf) && k.unused() {
		root, err := pki.NewRoot(now)
		if err != nil {
			return err
		}
		k.root = root
		return k.write(fileRootKey, fileRootCert, root.Key, root.Cert)
	}
	if err != nil {
		return err
	}
	k.root, err = k.renewRoot(&pki.Authority{Cert: cert, Key: key}, now)
	return err
}

// unused says that no store was ever opened here: nothing was signed yet that
// anybody has seen.
func (k *keys) unused() bool {
	_, err := k.dir.Root().Stat(fileStore)
	_, cerr := k.dir.Root().Stat(fileCheckpoint) // the store may be elsewhere
	return errors.Is(err, fs.ErrNotExist) && errors.Is(cerr, fs.ErrNotExist)
}

// errHalf says that a key and its certificate do not belong together, as after
// a crash between the two writes. What can be made anew is.
var errHalf = errors.New("half of a pair")

// pair reads a key and its certificate. The error wraps fs.ErrNotExist only
// when neither is there.
func (k *keys) pair(keyFile, certFile string) (crypto.Signer, *x509.Certificate, error) {
	kb, err := k.dir.ReadFile(keyFile)
	cb, cerr := k.dir.ReadFile(certFile)
	if missing := errors.Is(err, fs.ErrNotExist); missing != errors.Is(cerr, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("%w: one of %s and %s is missing; restore it from back-up", errHalf, keyFile, certFile)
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
		return nil, nil, fmt.Errorf("%w: %s does not belong to %s", errHalf, keyFile, certFile)
	}
	return key, certs[0], nil
}

func (k *keys) write(keyFile, certFile string, key crypto.Signer, certs ...*x509.Certificate) error {
	b, err := pki.MarshalKey(key)
	if err != nil {
		return fmt.Errorf("write %s: %w", keyFile, err)
	}
	if err := k.dir.WriteFile(keyFile, b); err != nil {
		return err
	}
	return k.dir.WriteFile(certFile, pki.MarshalCerts(certs...))
}

func (k *keys) loadLogKey() error {
	b, err := k.dir.ReadFile(fileLogKey)
	if errors.Is(err, fs.ErrNotExist) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return fmt.Errorf("make log key: %w", err)
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return fmt.Errorf("make log key: %w", err)
		}
		k.logKey = key
		return k.dir.WriteFile(fileLogKey, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	}
	if err != nil {
		return err
	}
	block, _ := pem.Decode(b)
	if block == nil {
		return fmt.Errorf("read %s: no PEM block", fileLogKey)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return fmt.Errorf("read %s: %w", fileLogKey, err)
	}
	ed, ok := key.(ed25519.PrivateKey)
	if !ok {
		return fmt.Errorf("read %s: a %T is no Ed25519 key", fileLogKey, key)
	}
	k.logKey = ed
	return nil
}

// renew makes what is missing, two thirds through its life, or not valid yet: root, issuing
// CA, server certificate, root's operator certificate. It is called at the start, when
// one of them is due, and once an hour.
func (k *keys) renew(now time.Time) error {
	root, err := k.renewRoot(k.authority(), now)
	if err != nil {
		return err
	}
	k.newest.Store(root.Cert)
	if err := k.renewIssuing(now); err != nil {
		return fmt.Errorf("renew the issuing CA: %w", err)
	}
	leaf, key, err := k.renewLeaf(fileTLSKey, fileTLSCert, pki.Template{
		Identity: pki.Identity{Role: pki.Overlord, Name: k.name}, DNS: k.dns, IPs: k.ips,
	}, now)
	if err != nil {
		return fmt.Errorf("renew the overlord's certificate: %w", err)
	}
	k.server.Store(&tls.Certificate{Certificate: [][]byte{leaf.Raw, root.Cert.Raw}, PrivateKey: key, Leaf: leaf})
	op, _, err := k.renewLeaf(fileOperatorKey, fileOperatorCert, pki.Template{
		Identity: pki.Identity{Role: pki.Operator, Name: localOperator},
	}, now)
	if err != nil {
		return fmt.Errorf("renew root's operator certificate: %w", err)
	}
	k.opCert.Store(op)
	return nil
}

func (k *keys) renewIssuing(now time.Time) error {
	if err := k.loadFormer(); err != nil {
		return err
	}
	key, cert, err := k.pair(fileIssuingKey, fileIssuingCert)
	if err == nil && !pki.Due(cert, now) {
		k.issuing.Store(&pki.Authority{Cert: cert, Key: key})
		return nil
	}
	switch { // with its key, as that of a sub-overlord: it goes on standing for its machines
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, errHalf):
		if key, err = pki.NewKey(); err != nil {
			return err
		}
	case err != nil:
		return err
	}
	if cert, err = k.authority().NewIssuing(k.name, key.Public(), now); err != nil {
		return err
	}
	// Used once it is on the disk: machines that a lost one signed would have to enrol again.
	if err := k.write(fileIssuingKey, fileIssuingCert, key, cert, k.newestRoot()); err != nil {
		return err
	}
	k.issuing.Store(&pki.Authority{Cert: cert, Key: key})
	return nil
}

// maxFormer is how many issuing CAs with another key are kept beside the present one, as after
// a restore. With it they are as many as a file of certificates may have.
const maxFormer = 15

// loadFormer reads the issuing CAs with other keys, whose machines may still count.
func (k *keys) loadFormer() error {
	var certs []*x509.Certificate
	b, err := k.dir.ReadFile(fileFormer)
	if err == nil {
		if certs, err = pki.ParseCerts(b); err != nil {
			return fmt.Errorf("read %s: %w", fileFormer, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	k.former.Store(&certs)
	return nil
}

// retire keeps an issuing CA that signs no more, once for each key.
func (k *keys) retire(cert *x509.Certificate) error {
	if slices.ContainsFunc(*k.former.Load(), func(c *x509.Certificate) bool { return sameKey(c, cert) }) {
		return nil
	}
	all := append(slices.Clone(*k.former.Load()), cert)
	all = all[max(len(all)-maxFormer, 0):]
	if err := k.dir.WriteFile(fileFormer, pki.MarshalCerts(all...)); err != nil {
		return err
	}
	k.former.Store(&all)
	return nil
}

func sameKey(a, b *x509.Certificate) bool { return bytes.Equal(a.SubjectKeyId, b.SubjectKeyId) }

// issuerOf returns the issuing CA of ours that signed a leaf, or nil.
func (k *keys) issuerOf(leaf *x509.Certificate) *x509.Certificate {
	if c := k.issuing.Load().Cert; bytes.Equal(c.SubjectKeyId, leaf.AuthorityKeyId) {
		return c
	}
	for _, c := range *k.former.Load() {
		if bytes.Equal(c.SubjectKeyId, leaf.AuthorityKeyId) {
			return c
		}
	}
	return nil
}

// renewLeaf returns a leaf under the root that is fresh and says what t says.
func (k *keys) renewLeaf(keyFile, certFile string, t pki.Template, now time.Time) (*x509.Certificate, crypto.Signer, error) {
	key, cert, err := k.pair(keyFile, certFile)
	if err == nil && !pki.Due(cert, now) && says(cert, t) {
		return cert, key, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errHalf) {
		return nil, nil, err
	}
	if err != nil || keyFile != fileTLSKey { // install lines pin the TLS key, so it stays
		if key, err = pki.NewKey(); err != nil {
			return nil, nil, err
		}
	}
	t.PublicKey = key.Public()
	if cert, err = k.authority().Sign(t, now); err != nil {
		return nil, nil, err
	}
	return cert, key, k.write(keyFile, certFile, key, cert, k.newestRoot())
}

func says(cert *x509.Certificate, t pki.Template) bool {
	id, err := pki.IdentityOf(cert)
	return err == nil && id == t.Identity && slices.Equal(cert.DNSNames, t.DNS) &&
		slices.EqualFunc(cert.IPAddresses, t.IPs, func(a, b net.IP) bool { return a.Equal(b) })
}

func (k *keys) pin() string { return pki.Pin(k.rootCert) }
