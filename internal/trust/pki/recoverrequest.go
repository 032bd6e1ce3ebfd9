package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"dominion/api/canonical"
	"dominion/api/fleetpb"
	"dominion/internal/text/truncate"
)

// RecoverPrefix separates the signature of a RecoverRequest from all other signatures.
const RecoverPrefix = "dominion-recover-request-v1"

// maxRecovery is the size of the largest encoded fleetpb.Recovery in bytes.
const maxRecovery = 1 << 10

// RecoverRequest asks the root for a recovery statement about the audit log of a sub-overlord that was
// restored from a backup. The overlord's key signs all fields, including the token, so that an overlord
// that forwards the request cannot change it.
type RecoverRequest struct {
	Overlord  string // owner of the log
	Recovery  []byte // the encoded fleetpb.Recovery to sign, without its time
	Actor     string // the requester, according to the overlord
	Token     string // of role overlord for that name
	Signature []byte // ECDSA, ASN.1, over SHA-256 of RecoverPrefix and Overlord, Recovery, Actor and Token, each after its length (32 bits, big endian)

	// Amends allows an epoch before the newest. It is not signed: it only lifts a guard against the overlord's own mistake.
	Amends bool
}

// NewRecoverRequest returns a signed request for the root to sign r.
func NewRecoverRequest(overlord string, r *fleetpb.Recovery, actor, token string, key crypto.Signer) (RecoverRequest, error) {
	body, err := canonical.Marshal(&fleetpb.Recovery{
		LogId: r.LogId, Epoch: r.Epoch, AbandonedSize: r.AbandonedSize, AbandonedRoot: r.AbandonedRoot, RestoredSize: r.RestoredSize, RestoredRoot: r.RestoredRoot,
	})
	if err != nil {
		return RecoverRequest{}, fmt.Errorf("create the recovery request: %w", err)
	}
	req := RecoverRequest{Overlord: overlord, Recovery: body, Actor: truncate.Bytes(actor, MaxReason), Token: token}
	return req, req.Sign(key)
}

// Sign signs the request with the overlord's key.
func (r *RecoverRequest) Sign(key crypto.Signer) (err error) {
	sum := r.sum()
	if r.Signature, err = key.Sign(rand.Reader, sum[:], crypto.SHA256); err != nil {
		return fmt.Errorf("sign the recovery request: %w", err)
	}
	return nil
}

func (r *RecoverRequest) sum() [sha256.Size]byte {
	h := sha256.New()
	h.Write([]byte(RecoverPrefix))
	for _, b := range [][]byte{[]byte(r.Overlord), r.Recovery, []byte(r.Actor), []byte(r.Token)} {
		writeSized(h, b)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// Check verifies the request's limits and its signature by key. It returns the recovery to sign, whose
// time is zero. Errors wrap ErrRequest.
func (r *RecoverRequest) Check(key crypto.PublicKey) (*fleetpb.Recovery, error) {
	sum := r.sum()
	pub, ok := key.(*ecdsa.PublicKey)
	switch {
	case len(r.Recovery) > maxRecovery || len(r.Actor) > MaxReason:
		return nil, fmt.Errorf("%w: the recovery data (%d bytes) or the actor's name (%d bytes) is too long",
			ErrRequest, len(r.Recovery), len(r.Actor))
	case !ok || len(r.Signature) > maxSignature || !ecdsa.VerifyASN1(pub, sum[:], r.Signature):
		return nil, fmt.Errorf("%w: the overlord's signature is invalid", ErrRequest)
	}
	out := new(fleetpb.Recovery)
	if err := canonical.Unmarshal(r.Recovery, out); err != nil {
		return nil, fmt.Errorf("%w: recovery: %v", ErrRequest, err)
	}
	const most = 1 << 62
	if out.LogId == "" || len(out.LogId) > maxLogID || out.Epoch == 0 || out.Epoch > most || out.AbandonedSize > most || out.RestoredSize > most ||
		len(out.AbandonedRoot) != sha256.Size || len(out.RestoredRoot) != sha256.Size || out.TimeMs != 0 {
		return nil, fmt.Errorf("%w: the recovery data is malformed", ErrRequest)
	}
	return out, nil
}
