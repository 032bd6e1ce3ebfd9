package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
)

// RevokePrefix separates the signature of a RevokeRequest from all other signatures.
const RevokePrefix = "dominion-revoke-request-v1"

// MaxRevokeCerts is how many certificates one RevokeRequest may name.
const MaxRevokeCerts = 8

// RevokeRequest asks the root to revoke certificates that the issuing CA of a sub-overlord has signed. The
// sub-overlord signs the request, so the overlords that forward it need no trust.
type RevokeRequest struct {
	Overlord  string   // owner of the issuing CA
	Leaves    [][]byte // DER, of machines; 1 to 8
	Reason    string   // at most 256 bytes
	Actor     string   // the requester, according to the overlord
	Signature []byte   // ECDSA, ASN.1, over SHA-256 of RevokePrefix and Overlord, Reason, Actor and each of Leaves after its length (32 bits, big endian)
}

func (r *RevokeRequest) sum() [sha256.Size]byte {
	h := sha256.New()
	h.Write([]byte(RevokePrefix))
	for _, b := range append([][]byte{[]byte(r.Overlord), []byte(r.Reason), []byte(r.Actor)}, r.Leaves...) {
		writeSized(h, b)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// Sign signs the request with the overlord's key.
func (r *RevokeRequest) Sign(key crypto.Signer) (err error) {
	sum := r.sum()
	if r.Signature, err = key.Sign(rand.Reader, sum[:], crypto.SHA256); err != nil {
		return fmt.Errorf("sign the revocation request: %w", err)
	}
	return nil
}

// Check verifies the request's limits and its signature by key. Errors wrap ErrRequest.
func (r *RevokeRequest) Check(key crypto.PublicKey) error {
	sum := r.sum()
	pub, ok := key.(*ecdsa.PublicKey)
	switch {
	case len(r.Leaves) == 0 || len(r.Leaves) > MaxRevokeCerts:
		return fmt.Errorf("%w: it lists %d certificates to revoke, expected 1 to %d",
			ErrRequest, len(r.Leaves), MaxRevokeCerts)
	case len(r.Reason) > MaxReason || len(r.Actor) > MaxReason:
		return fmt.Errorf("%w: the reason or the actor's name is longer than %d bytes", ErrRequest, MaxReason)
	case !ok || len(r.Signature) > maxSignature || !ecdsa.VerifyASN1(pub, sum[:], r.Signature):
		return fmt.Errorf("%w: the overlord's signature is invalid", ErrRequest)
	}
	return nil
}
