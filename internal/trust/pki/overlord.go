package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"hash"
	"slices"
	"strings"
	"time"
)

// Issuing is the role under which an overlord's issuing CA is listed beside its leaf. No leaf has this
// role, and it is not Valid.
const Issuing Role = "issuing"

// OverlordPrefix separates the signature of an OverlordRequest from all other signatures.
const OverlordPrefix = "dominion-overlord-request-v1"

// OverlordRequest asks the root for a new overlord's certificate, its issuing CA, and a statement that
// certifies its log key. The key of CSR signs all fields, so that an overlord that forwards the request
// cannot change it.
type OverlordRequest struct {
	CSR        []byte            // PKCS#10, DER, of overlord/NAME
	IssuingCSR []byte            // PKCS#10, DER, of overlord/NAME with the issuing CA's key
	LogKey     ed25519.PublicKey // 32 bytes
	LogID      string            // of its store; at most 64 bytes
	Signature  []byte            // ECDSA, ASN.1, over SHA-256 of OverlordPrefix and each field after its length (32 bits, big endian)
}

// NewOverlordRequest makes and signs a request.
func NewOverlordRequest(name string, key, issuing crypto.Signer, log ed25519.PublicKey, logID string) (OverlordRequest, error) {
	id := Identity{Overlord, name}
	var err error
	r := OverlordRequest{LogKey: log, LogID: logID}
	if r.CSR, err = NewRequest(id, key); err != nil {
		return OverlordRequest{}, err
	}
	if r.IssuingCSR, err = NewRequest(id, issuing); err != nil {
		return OverlordRequest{}, err
	}
	sum := r.sum()
	if r.Signature, err = key.Sign(rand.Reader, sum[:], crypto.SHA256); err != nil {
		return OverlordRequest{}, fmt.Errorf("sign the request of %s: %w", id, err)
	}
	return r, nil
}

func (r *OverlordRequest) sum() [sha256.Size]byte {
	h := sha256.New()
	h.Write([]byte(OverlordPrefix))
	for _, b := range [][]byte{r.CSR, r.IssuingCSR, r.LogKey, []byte(r.LogID)} {
		writeSized(h, b)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// writeSized hashes a field with a length prefix, so that different requests never hash alike.
func writeSized(h hash.Hash, b []byte) {
	var n [4]byte
	binary.BigEndian.PutUint32(n[:], uint32(len(b)))
	h.Write(n[:])
	h.Write(b)
}

// Check verifies a received request. Both certificate requests must name the same overlord and have
// different keys, and the key of CSR must have signed all fields. Errors wrap ErrRequest.
func (r *OverlordRequest) Check() (leaf, issuing Request, err error) {
	if leaf, err = ParseRequest(r.CSR); err != nil {
		return leaf, issuing, err
	}
	if issuing, err = ParseRequest(r.IssuingCSR); err != nil {
		return leaf, issuing, fmt.Errorf("issuing CA: %w", err)
	}
	sum := r.sum()
	k := LogKey{LogID: r.LogID, Overlord: leaf.Identity.Name, PublicKey: r.LogKey}
	switch {
	case leaf.Identity.Role != Overlord:
		err = fmt.Errorf("%w: it belongs to %s, which is not an overlord", ErrRequest, leaf.Identity)
	case leaf.Identity != issuing.Identity:
		err = fmt.Errorf("%w: it is for %s, but the request for its issuing CA is for %s",
			ErrRequest, leaf.Identity, issuing.Identity)
	case leaf.PublicKey.Equal(issuing.PublicKey):
		err = fmt.Errorf("%w: the issuing CA must not use the overlord's own key", ErrRequest)
	case len(r.Signature) > maxSignature || !ecdsa.VerifyASN1(leaf.PublicKey, sum[:], r.Signature):
		err = fmt.Errorf("%w: the overlord's signature is invalid", ErrRequest)
	case strings.Trim(r.LogID, "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_.") != "":
		err = fmt.Errorf("%w: log id %.80q", ErrRequest, r.LogID)
	default:
		if kerr := k.check(); kerr != nil {
			err = fmt.Errorf("%w: log key: %v", ErrRequest, kerr)
		}
	}
	return leaf, issuing, err
}

// OverlordGrant is the verified answer to an OverlordRequest.
type OverlordGrant struct {
	Leaf, Issuing, Root *x509.Certificate
	LogKey              []byte // the root's statement, as received
}

// VerifyGrant checks that an answer grants exactly what r asks for: a leaf of the same name and key that
// the root signed, an issuing CA for r's other key that can sign only minions, and the root's statement
// about r's log key. If now is zero, dates are ignored. Errors wrap ErrUntrusted.
func (r *OverlordRequest) VerifyGrant(t *Trust, chain [][]byte, issuing, logKey []byte, now time.Time) (g OverlordGrant, err error) {
	leaf, ca, err := r.Check()
	if err != nil {
		return g, fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	v, err := t.VerifyRaw(chain, now)
	if err != nil {
		return g, err
	}
	if v.Identity != leaf.Identity {
		return g, fmt.Errorf("%w: it was issued to %s, not to %s", ErrUntrusted, v.Identity, leaf.Identity)
	}
	if !leaf.PublicKey.Equal(v.Leaf.PublicKey) {
		return g, fmt.Errorf("%w: it was issued for a different key", ErrUntrusted)
	}
	cert, err := parseCert(issuing)
	if err != nil {
		return g, fmt.Errorf("%w: issuing CA: %v", ErrUntrusted, err)
	}
	if err := VerifyIssuing(v.Root, cert); err != nil {
		return g, err
	}
	if !ca.PublicKey.Equal(cert.PublicKey) {
		return g, fmt.Errorf("%w: the issuing CA's certificate is for a different key", ErrUntrusted)
	}
	k, err := OpenLogKey(v.Root, logKey)
	if err != nil {
		return g, fmt.Errorf("%w: log key: %w", ErrUntrusted, err)
	}
	if k.LogID != r.LogID || k.Overlord != leaf.Identity.Name || !r.LogKey.Equal(k.PublicKey) {
		return g, fmt.Errorf("%w: the audit log key's certification does not match the request (it is for "+
			"overlord/%s and log %s)", ErrUntrusted, k.Overlord, k.LogID)
	}
	return OverlordGrant{Leaf: v.Leaf, Issuing: cert, Root: v.Root, LogKey: slices.Clone(logKey)}, nil
}

// VerifyIssuing checks that root itself signed an issuing CA that can sign only minions. It ignores dates.
// Errors wrap ErrUntrusted.
func VerifyIssuing(root, cert *x509.Certificate) error {
	if err := checkIssuing(cert); err != nil {
		return fmt.Errorf("%w: %v", ErrUntrusted, err)
	}
	if len(cert.UnhandledCriticalExtensions) > 0 {
		return fmt.Errorf("%w: the issuing CA has an unknown critical extension", ErrUntrusted)
	}
	if err := cert.CheckSignatureFrom(root); err != nil {
		return fmt.Errorf("%w: the issuing CA is not signed with the root key: %v", ErrUntrusted, err)
	}
	return nil
}
