package pki

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"
)

// ErrUntrusted is wrapped by every error about a chain that is not trusted.
var ErrUntrusted = errors.New("certificate not trusted")

const (
	maxChain = 3   // leaf, issuing CA, root
	cacheGen = 512 // verified leaves in each of two generations
)

// Trust verifies certificates under one root. It is safe for concurrent use.
type Trust struct {
	pin string // of the root's key

	mu    sync.Mutex
	root  *x509.Certificate // the newest that was seen; nil until learnt
	young map[[sha256.Size]byte]verdict
	old   map[[sha256.Size]byte]verdict
	// The chain of the last verified minion shows that the root has signed its issuing CA.
	lastMinion Verified
}

// verdict is a verified chain and the time in which all of it is valid.
type verdict struct {
	Verified
	from, until time.Time
}

// Verified describes a trusted chain. Its certificates are shared and must not be changed.
type Verified struct {
	Identity Identity
	Leaf     *x509.Certificate
	Issuer   *x509.Certificate // the issuing CA of a minion; otherwise the root
	Root     *x509.Certificate
}

// NewTrust returns a Trust for the certificates under root.
func NewTrust(root *x509.Certificate) (*Trust, error) {
	if err := checkRoot(root); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrUntrusted, err)
	}
	return &Trust{pin: Pin(root), root: root}, nil
}

// TrustPin returns a Trust for the root whose key has this pin. It learns the root certificate from the
// first valid chain.
func TrustPin(pin string) (*Trust, error) {
	if err := CheckPin(pin); err != nil {
		return nil, err
	}
	return &Trust{pin: pin}, nil
}

// Root returns the root, the newest one that was seen; nil while only its pin is known.
func (t *Trust) Root() *x509.Certificate {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.root
}

// Pin returns the pin of the root.
func (t *Trust) Pin() string { return t.pin }

// Learn adopts a renewed root and reports whether it did. The root must have the pinned key and the name
// of the known root, be self-signed, and end later. Verify learns such a root from any chain, because only
// the holder of the key can make one.
func (t *Trust) Learn(root *x509.Certificate) bool {
	if !t.newer(root) || checkRoot(root) != nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.root == nil || !root.NotAfter.After(t.root.NotAfter) { // another one came meanwhile
		return false
	}
	t.root = root
	t.young, t.old = nil, nil // cached chains have the dates of the previous root
	return true
}

// newer reports whether a certificate claims to be a renewal of the known root.
func (t *Trust) newer(cert *x509.Certificate) bool {
	known := t.Root()
	return known != nil && cert.NotAfter.After(known.NotAfter) && bytes.Equal(cert.RawSubject, known.RawSubject) &&
		bytes.Equal(cert.RawIssuer, known.RawSubject) && Pin(cert) == t.pin
}

// VerifyRaw is Verify for a chain in DER. A cached leaf costs one hash. It teaches no renewed root; the
// next uncached leaf does.
func (t *Trust) VerifyRaw(raw [][]byte, now time.Time) (Verified, error) {
	if len(raw) == 0 || len(raw) > maxChain {
		return Verified{}, fmt.Errorf("%w: a chain of %d certificates", ErrUntrusted, len(raw))
	}
	if v, ok := t.cached(raw); ok {
		return v.at(now)
	}
	certs, err := ParseChain(raw)
	if err != nil {
		return Verified{}, fmt.Errorf("%w: %v", ErrUntrusted, err)
	}
	if len(certs) > 1 {
		t.Learn(certs[len(certs)-1])
	}
	return t.verify(certs, now)
}

// Verify trusts a chain (leaf first) when
//
//   - the leaf has exactly one URI SAN, which is an identity,
//   - an operator's or overlord's leaf is signed by the root itself,
//   - a minion's leaf is signed by an issuing CA, the second certificate, that
//     the root signed and constrained to minions,
//   - all of them are valid at now. If now is zero, only this check is skipped.
//
// The chain may end with the root, and must while this Trust knows only the pin. The caller checks
// revocation. Errors wrap ErrUntrusted.
func (t *Trust) Verify(certs []*x509.Certificate, now time.Time) (Verified, error) {
	if len(certs) == 0 || len(certs) > maxChain {
		return Verified{}, fmt.Errorf("%w: a chain of %d certificates", ErrUntrusted, len(certs))
	}
	if len(certs) > 1 {
		t.Learn(certs[len(certs)-1])
	}
	raw := make([][]byte, len(certs))
	for i, c := range certs {
		raw[i] = c.Raw
	}
	if v, ok := t.cached(raw); ok {
		return v.at(now)
	}
	return t.verify(certs, now)
}

func (t *Trust) verify(certs []*x509.Certificate, now time.Time) (Verified, error) {
	root, certs, err := t.splitRoot(certs)
	if err != nil {
		return Verified{}, fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	v, err := verifyUnder(root, certs, t.findCheckedIssuer(root))
	if err != nil {
		return Verified{}, fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	t.keep(v)
	return v.at(now)
}

// findCheckedIssuer returns an issuing CA that has been verified under this root, or nil.
func (t *Trust) findCheckedIssuer(root *x509.Certificate) *x509.Certificate {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lastMinion.Root != root {
		return nil
	}
	return t.lastMinion.Issuer
}

// splitRoot takes the root off the end of a chain.
func (t *Trust) splitRoot(certs []*x509.Certificate) (*x509.Certificate, []*x509.Certificate, error) {
	root := t.Root()
	last := certs[len(certs)-1]
	selfIssued := bytes.Equal(last.RawIssuer, last.RawSubject)
	if len(certs) > 1 && selfIssued && Pin(last) == t.pin {
		if root == nil {
			// The pin covers only the key. The self-signature vouches for the rest of the root.
			if err := checkRoot(last); err != nil {
				return nil, nil, err
			}
			root = last
		}
		certs = certs[:len(certs)-1]
	}
	if root == nil || len(certs) > 1 && selfIssued && Pin(last) != t.pin {
		return nil, nil, fmt.Errorf("the root of %s is not the one that is pinned (%s)", describe(certs[0]), t.pin)
	}
	return root, certs, nil
}

// verifyUnder checks a chain that does not include its root. It ignores dates. It stops at checkedIssuer, which may be
// nil: the machines of a storm would otherwise have the same signature of the root verified thousands of times.
func verifyUnder(root *x509.Certificate, certs []*x509.Certificate, checkedIssuer *x509.Certificate) (verdict, error) {
	leaf := certs[0]
	id, err := IdentityOf(leaf)
	if err != nil {
		return verdict{}, err
	}
	if err := checkKey(leaf.PublicKey); err != nil {
		return verdict{}, fmt.Errorf("%s: %w", id, err)
	}
	v := verdict{Verified: Verified{Identity: id, Leaf: leaf, Issuer: root, Root: root}}
	chain := []*x509.Certificate{leaf, root}
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	switch {
	case id.Role != Minion && len(certs) != 1:
		return verdict{}, fmt.Errorf("%s is not signed by the root itself", id)
	case id.Role == Minion && len(certs) != 2:
		return verdict{}, fmt.Errorf("%s comes without its issuing CA", id)
	case id.Role == Minion:
		if err := checkIssuing(certs[1]); err != nil {
			return verdict{}, fmt.Errorf("%s: %w", id, err)
		}
		v.Issuer = certs[1]
		chain = []*x509.Certificate{leaf, certs[1], root}
		opts.Intermediates = x509.NewCertPool()
	}
	v.from, v.until = validity(chain)
	// A CA certificate may be older or newer than the one of the same key that signed the leaf, so
	// verdict.at checks its dates.
	opts.CurrentTime = leaf.NotBefore
	if id.Role == Minion && v.Issuer.Equal(checkedIssuer) {
		chain = chain[:2]
	} else if v.Issuer != root {
		opts.Intermediates.AddCert(undated(v.Issuer, opts.CurrentTime))
	}
	opts.Roots.AddCert(undated(chain[len(chain)-1], opts.CurrentTime))
	found, err := leaf.Verify(opts)
	if err != nil {
		return verdict{}, fmt.Errorf("%s: %w", id, err)
	}
	for _, c := range found {
		if len(c) == len(chain) {
			return v, nil
		}
	}
	return verdict{}, fmt.Errorf("%s has a chain of another depth", id)
}

// undated returns a copy of cert that is valid at the given time, whatever its dates are.
func undated(cert *x509.Certificate, at time.Time) *x509.Certificate {
	c := *cert
	c.NotBefore, c.NotAfter = at, at
	return &c
}

func validity(chain []*x509.Certificate) (from, until time.Time) {
	from, until = chain[0].NotBefore, chain[0].NotAfter
	for _, c := range chain[1:] {
		if c.NotBefore.After(from) {
			from = c.NotBefore
		}
		until = earlier(until, c.NotAfter)
	}
	return from, until
}

// at checks the dates, unless now is zero.
func (v verdict) at(now time.Time) (Verified, error) {
	switch {
	case now.IsZero():
	case now.Before(v.from):
		return Verified{}, fmt.Errorf("%w: %s is valid from %s and this clock shows %s", ErrUntrusted, v.Identity, stamp(v.from), stamp(now))
	case now.After(v.until):
		return Verified{}, fmt.Errorf("%w: %s expired at %s and this clock shows %s", ErrUntrusted, v.Identity, stamp(v.until), stamp(now))
	}
	return v.Verified, nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// cached looks a chain up in the cache. A minion's entry is valid for only one certificate of its issuing
// CA, because another certificate of the same key has other dates.
func (t *Trust) cached(chain [][]byte) (verdict, bool) {
	key := sha256.Sum256(chain[0])
	t.mu.Lock()
	defer t.mu.Unlock()
	v, ok := t.young[key]
	if !ok {
		if v, ok = t.old[key]; ok {
			t.put(key, v)
		}
	}
	if ok && v.Issuer != v.Root && (len(chain) < 2 || !bytes.Equal(chain[1], v.Issuer.Raw)) {
		return verdict{}, false
	}
	return v, ok
}

// keep caches a verified chain, and adopts its root if none is known.
func (t *Trust) keep(v verdict) {
	key := sha256.Sum256(v.Leaf.Raw)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.root == nil {
		t.root = v.Root
	}
	if t.root != v.Root { // a newer one was learnt meanwhile
		return
	}
	if v.Identity.Role == Minion {
		t.lastMinion = v.Verified
	}
	t.put(key, v)
}

// put caches v. Entries that go unused for a whole generation are dropped. The caller holds t.mu.
func (t *Trust) put(key [sha256.Size]byte, v verdict) {
	if len(t.young) >= cacheGen {
		t.young, t.old = nil, t.young
	}
	if t.young == nil {
		t.young = make(map[[sha256.Size]byte]verdict)
	}
	t.young[key] = v
}

// VerifyOverlord returns a tls.Config.VerifyConnection for clients: the server
// must be the overlord of this name, or any when name is empty, with a leaf
// that the root signed itself and that is valid now. Use it together with
// InsecureSkipVerify, which turns off the checks of host names only.
func (t *Trust) VerifyOverlord(name string) func(tls.ConnectionState) error {
	return func(cs tls.ConnectionState) error {
		_, err := t.verifyOverlord(cs, name, time.Now())
		return err
	}
}

func (t *Trust) verifyOverlord(cs tls.ConnectionState, name string, now time.Time) (Verified, error) {
	v, err := t.Verify(cs.PeerCertificates, now)
	if err != nil {
		return Verified{}, fmt.Errorf("the server is not an overlord of this fleet: %w", err)
	}
	if v.Identity.Role != Overlord {
		return Verified{}, fmt.Errorf("%w: the server presented the certificate of %s, which is not an overlord",
			ErrUntrusted, v.Identity)
	}
	if name != "" && v.Identity.Name != name {
		return Verified{}, fmt.Errorf("%w: the server is overlord %q, not %q", ErrUntrusted, v.Identity.Name, name)
	}
	return v, nil
}

// describe names an untrusted certificate for an error message.
func describe(cert *x509.Certificate) string {
	if id, err := IdentityOf(cert); err == nil {
		return id.String()
	}
	return fmt.Sprintf("%.80q", cert.Subject.CommonName)
}
