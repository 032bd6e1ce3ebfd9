package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"time"
)

// Lifetimes of certificates. Each starts Backdate in the past, so that a machine whose clock is behind can
// use it.
const (
	RootLife     = 10 * 365 * day
	OverlordLife = 2 * 365 * day // of overlords and issuing CAs
	MinionLife   = 90 * day
	ShortLife    = 2 * day // of ephemeral machines, and those that get another certificate at each boot
	OperatorLife = 30 * day
	Backdate     = day

	day = 24 * time.Hour
)

// maxCN is the longest common name in bytes (RFC 5280, appendix A.1, ub-common-name). A longer machine
// name appears only in the URI.
const maxCN = 64

// ErrRole is wrapped when an authority is asked to sign something that its role does not allow.
var ErrRole = errors.New("this certificate authority is not allowed to sign this")

// Authority is a certificate authority with its key: the root, or the issuing
// CA of an overlord.
type Authority struct {
	Cert *x509.Certificate
	Key  crypto.Signer
}

// Template describes a leaf to be signed.
type Template struct {
	Identity  Identity
	PublicKey crypto.PublicKey // *ecdsa.PublicKey on P-256
	DNS       []string         // SANs, decided by the overlord and never taken from a request
	IPs       []net.IP
	Life      time.Duration // zero: the default lifetime of the role
	Teams     []string      // Only a certificate from single sign-on has some.
	Ephemeral EphemeralMark // Only a minion's certificate may have one.
}

// NewRoot makes the root of a new fleet with a key of its own.
func NewRoot(now time.Time) (*Authority, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{
		SerialNumber:          newSerial(),
		Subject:               pkix.Name{CommonName: "dominion root"},
		NotBefore:             now.Add(-Backdate),
		NotAfter:              now.Add(RootLife),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            1, // root, issuing CA, leaf
	}
	cert, err := create(t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create the root certificate: %w", err)
	}
	return &Authority{Cert: cert, Key: key}, nil
}

// RenewRoot signs a new root certificate with the same key and name. Clients that pin the key trust it,
// and certificates under the old root stay valid. It starts no later than the old one, so that old
// signatures can still be checked. It always ends later, which is how a Trust recognises the newer root.
func (a *Authority) RenewRoot(now time.Time) (*Authority, error) {
	old := a.Cert
	if err := checkRoot(old); err != nil {
		return nil, fmt.Errorf("renew root: %w: %v", ErrRole, err)
	}
	end := now.Add(RootLife)
	if !end.After(old.NotAfter) { // the clock was ahead when the old one was made
		end = old.NotAfter.Add(time.Second)
	}
	t := &x509.Certificate{
		SerialNumber:          newSerial(),
		RawSubject:            old.RawSubject,
		SubjectKeyId:          old.SubjectKeyId, // other releases of Go derive a different id from the same key
		NotBefore:             earlier(old.NotBefore, now.Add(-Backdate)),
		NotAfter:              end,
		KeyUsage:              old.KeyUsage,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            old.MaxPathLen,
	}
	cert, err := create(t, t, a.Key.Public(), a.Key)
	if err != nil {
		return nil, fmt.Errorf("renew root: %w", err)
	}
	return &Authority{Cert: cert, Key: a.Key}, nil
}

// NewIssuing certifies pub as the issuing CA of an overlord, which can sign only minions. Unless a is a
// root, the error wraps ErrRole. A new certificate for the same key also verifies the leaves that were
// signed under the previous one.
func (a *Authority) NewIssuing(overlord string, pub crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	if err := checkRoot(a.Cert); err != nil {
		return nil, fmt.Errorf("create the issuing CA of %q: %w: %v", overlord, ErrRole, err)
	}
	if err := (Identity{Overlord, overlord}).Check(); err != nil {
		return nil, fmt.Errorf("create the issuing CA: %w", err)
	}
	if err := checkKey(pub); err != nil {
		return nil, fmt.Errorf("create the issuing CA of %q: %w", overlord, err)
	}
	name := pkix.Name{CommonName: "dominion issuing " + overlord}
	if len(name.CommonName) > maxCN {
		name.CommonName = "dominion issuing"
	}
	cert, err := create(&x509.Certificate{
		SerialNumber:                newSerial(),
		Subject:                     name,
		SubjectKeyId:                keyID(pub),
		NotBefore:                   now.Add(-Backdate),
		NotAfter:                    earlier(now.Add(OverlordLife), a.Cert.NotAfter),
		KeyUsage:                    x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid:       true,
		IsCA:                        true,
		MaxPathLenZero:              true,
		PermittedURIDomains:         []string{string(Minion)},
		PermittedDNSDomainsCritical: true, // applies to all name constraints
	}, a.Cert, pub, a.Key)
	if err != nil {
		return nil, fmt.Errorf("create the issuing CA of %q: %w", overlord, err)
	}
	return cert, nil
}

// keyID returns the identifier of a P-256 key (RFC 7093, section 2, method 1). Leaves name their issuer by
// it, and the default of crypto/x509 differs between releases of Go.
func keyID(pub crypto.PublicKey) []byte {
	point, err := pub.(*ecdsa.PublicKey).Bytes()
	if err != nil { // checkKey has checked the curve
		return nil
	}
	sum := sha256.Sum256(point)
	return sum[:20]
}

// Sign issues a leaf. A root signs operators and overlords, an issuing CA
// minions; anything else is refused with an error that wraps ErrRole.
func (a *Authority) Sign(t Template, now time.Time) (*x509.Certificate, error) {
	if err := t.Identity.Check(); err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}
	if err := checkKey(t.PublicKey); err != nil {
		return nil, fmt.Errorf("sign certificate of %s: %w", t.Identity, err)
	}
	if err := a.maySign(t.Identity.Role); err != nil {
		return nil, fmt.Errorf("sign certificate of %s: %w", t.Identity, err)
	}
	usage := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	life := OperatorLife
	switch t.Identity.Role {
	case Minion:
		life = MinionLife
		usage = append(usage, x509.ExtKeyUsageServerAuth)
	case Overlord:
		life = OverlordLife
		usage = append(usage, x509.ExtKeyUsageServerAuth)
	}
	if t.Life > 0 {
		life = t.Life
	}
	teams, err := encodeTeams(t.Teams)
	if err != nil {
		return nil, fmt.Errorf("sign certificate of %s: %w", t.Identity, err)
	}
	leaf := &x509.Certificate{
		ExtraExtensions:       teams,
		SerialNumber:          newSerial(),
		Subject:               LeafSubject(t.Identity.Name),
		NotBefore:             now.Add(-Backdate),
		NotAfter:              earlier(now.Add(life), a.Cert.NotAfter),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           usage,
		BasicConstraintsValid: true,
		URIs:                  []*url.URL{t.Identity.URI()},
		DNSNames:              slices.Clone(t.DNS),
		IPAddresses:           slices.Clone(t.IPs),
	}
	leaf.Subject.OrganizationalUnit = t.Ephemeral.listUnits()
	cert, err := create(leaf, a.Cert, t.PublicKey, a.Key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate of %s: %w", t.Identity, err)
	}
	return cert, nil
}

// LeafSubject returns the subject of a leaf: the name as CN, or nothing if it is too long for a CN.
func LeafSubject(name string) (subject pkix.Name) {
	if len(name) <= maxCN {
		subject.CommonName = name
	}
	return subject
}

func (a *Authority) maySign(role Role) error {
	if role == Minion {
		if err := checkIssuing(a.Cert); err != nil {
			return fmt.Errorf("%w: %v", ErrRole, err)
		}
		return nil
	}
	if err := checkRoot(a.Cert); err != nil {
		return fmt.Errorf("%w: %v", ErrRole, err)
	}
	return nil
}

// RenewAt returns the time at which a certificate should be renewed: after two thirds of its life, not
// counting Backdate. A renewed root keeps its first start date, so a root is due RootLife/3 before its
// end.
func RenewAt(cert *x509.Certificate) time.Time {
	if cert.IsCA && cert.MaxPathLen == 1 {
		return cert.NotAfter.Add(-RootLife / 3)
	}
	from := cert.NotBefore.Add(Backdate)
	return from.Add(cert.NotAfter.Sub(from) * 2 / 3)
}

// SpreadAt returns the time at which the holder renews a certificate: between two thirds and five sixths
// of its life, and always the same for one certificate. So certificates that were granted together are not
// renewed together.
func SpreadAt(cert *x509.Certificate) time.Time {
	window := cert.NotAfter.Sub(cert.NotBefore.Add(Backdate)) / 6
	if window <= 0 {
		return RenewAt(cert)
	}
	sum := sha256.Sum256(cert.Raw)
	return RenewAt(cert).Add(time.Duration(binary.BigEndian.Uint64(sum[:]) % uint64(window)))
}

// Due reports whether a certificate must be renewed: RenewAt has passed, or the certificate is not valid
// yet because the clock was ahead when it was made.
func Due(cert *x509.Certificate, now time.Time) bool {
	return now.Before(cert.NotBefore) || !now.Before(RenewAt(cert))
}

// IsRenewable reports whether a certificate may be renewed. An operator's may be long before it is due, after a sixth
// of its life: only commands renew it, and a person on holiday gives none.
func IsRenewable(cert *x509.Certificate, now time.Time) bool {
	from := cert.NotBefore.Add(Backdate)
	id, _ := IdentityOf(cert) // A certificate without an identity is no operator's.
	return Due(cert, now) || id.Role == Operator && now.Sub(from) >= cert.NotAfter.Sub(from)/6
}

func create(t, parent *x509.Certificate, pub crypto.PublicKey, key crypto.Signer) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, pub, key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// checkRoot returns an error if cert cannot be the root of a fleet.
func checkRoot(cert *x509.Certificate) error {
	if !cert.BasicConstraintsValid || !cert.IsCA || cert.MaxPathLen != 1 {
		return errors.New("the certificate is not a root's")
	}
	if err := checkKey(cert.PublicKey); err != nil {
		return err
	}
	if len(cert.UnhandledCriticalExtensions) > 0 {
		return errors.New("the root has an unknown critical extension")
	}
	if err := cert.CheckSignatureFrom(cert); err != nil {
		return fmt.Errorf("the root is not signed by itself: %v", err)
	}
	return nil
}

// checkIssuing returns an error if cert cannot be an issuing CA. It does not check the signature.
func checkIssuing(cert *x509.Certificate) error {
	switch {
	case !cert.BasicConstraintsValid || !cert.IsCA || cert.MaxPathLen != 0 || !cert.MaxPathLenZero:
		return errors.New("the certificate is not an issuing CA's")
	case !slices.Equal(cert.PermittedURIDomains, []string{string(Minion)}) || !cert.PermittedDNSDomainsCritical:
		return errors.New("the issuing CA is not constrained to minions")
	case len(cert.URIs) != 0:
		return errors.New("the issuing CA has a URI")
	}
	return checkKey(cert.PublicKey)
}

// checkKey accepts public keys on P-256.
func checkKey(pub crypto.PublicKey) error {
	k, ok := pub.(*ecdsa.PublicKey)
	if !ok || k.Curve != elliptic.P256() {
		return fmt.Errorf("%w: it is not ECDSA on P-256", ErrKey)
	}
	return nil
}

// newSerial returns 128 random bits.
func newSerial() *big.Int {
	var b [16]byte
	rand.Read(b[:])         // never fails (crypto/rand since Go 1.24)
	b[0] = b[0]&0x7f | 0x40 // positive, never zero, and always of 16 bytes
	return new(big.Int).SetBytes(b[:])
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
