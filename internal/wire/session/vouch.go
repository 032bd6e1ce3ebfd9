package session

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"

	"dominion/internal/trust/pki"
)

// MethodVouch asks a machine to sign that it is connected to the calling overlord. It takes no arguments, and the answer
// is a Voucher.
const MethodVouch = "session.vouch"

// MethodVouchBelow is MethodVouch for a machine below a sub-overlord. The arguments are VouchArgs.
const MethodVouchBelow = "session.vouchbelow"

// VouchArgs names a machine.
type VouchArgs struct {
	Path []string `json:"path"` // Path ends with the machine. Each overlord removes the first name.
}

// Voucher shows that a site has the machine whose key it reports.
type Voucher struct {
	PublicKey []byte `json:"public_key"` // PublicKey is a SubjectPublicKeyInfo.
	Signature []byte `json:"signature"`
}

func digestVoucher(overlord, machine string) []byte {
	digest := sha256.Sum256([]byte("dominion-voucher-v1\x00" + overlord + "\x00" + machine))
	return digest[:]
}

// SignVoucher returns the voucher of a machine for one of its overlords.
func SignVoucher(key *ecdsa.PrivateKey, overlord, machine string) (v Voucher, err error) {
	if v.PublicKey, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
		return v, err
	}
	v.Signature, err = ecdsa.SignASN1(rand.Reader, key, digestVoucher(overlord, machine))
	return v, err
}

// IsSignedBy reports whether the key with a fingerprint has signed the voucher for a machine at an overlord.
func (v Voucher) IsSignedBy(fingerprint, overlord, machine string) bool {
	parsed, _ := x509.ParsePKIXPublicKey(v.PublicKey) // It is nil after an error.
	key, isECDSA := parsed.(*ecdsa.PublicKey)
	if !isECDSA || pki.Fingerprint(key) != fingerprint {
		return false
	}
	return ecdsa.VerifyASN1(key, digestVoucher(overlord, machine), v.Signature)
}
