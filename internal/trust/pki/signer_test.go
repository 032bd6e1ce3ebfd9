package pki_test

import (
	"crypto"
	"crypto/ed25519"
	"errors"
	"io"
	"strings"
	"testing"

	"dominion/api/fleetpb"
	"dominion/internal/trust/pki"
)

var errToken = errors.New("the hardware token is gone")

// failingKey signs so many times, and then fails.
type failingKey struct {
	crypto.Signer
	left int
}

func (k *failingKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if k.left--; k.left < 0 {
		return nil, errToken
	}
	return k.Signer.Sign(random, digest, opts)
}

func errorOf[T any](_ T, err error) error { return err }

// wantError checks that err wraps kind, unless that is nil, and contains words.
func wantError(t *testing.T, what string, err, kind error, words string) {
	t.Helper()
	if err == nil || kind != nil && !errors.Is(err, kind) || !strings.Contains(err.Error(), words) {
		t.Errorf("%s: %v; want %v with %q", what, err, kind, words)
	}
}

func TestKeyThatFailsSignsNothing(t *testing.T) {
	t.Parallel()
	f, good := newFleet(t), newKey(t)
	key, id := &failingKey{Signer: f.root.Key}, pki.Identity{Role: pki.Operator, Name: "alice"}
	root := &pki.Authority{Cert: f.root.Cert, Key: key}
	log := make(ed25519.PublicKey, ed25519.PublicKeySize)
	for what, err := range map[string]error{
		"a root":              errorOf(root.RenewRoot(now)),
		"an issuing CA":       errorOf(root.NewIssuing("dc1", good.Public(), now)),
		"a leaf":              errorOf(root.Sign(pki.Template{Identity: id, PublicKey: good.Public()}, now)),
		"a revocation list":   errorOf(pki.SignRevocations(root, nil)),
		"a request":           errorOf(pki.NewRequest(id, key)),
		"a recovery":          errorOf(pki.NewRecoverRequest("dc1", recovery(), "alice", "", key)),
		"a revocation":        new(pki.RevokeRequest).Sign(key),
		"an issuing CA's CSR": errorOf(pki.NewOverlordRequest("dc1", good, key, log, "log")),
		"an overlord's whole": errorOf(pki.NewOverlordRequest("dc1", &failingKey{f.root.Key, 1}, good, log, "log")),
	} {
		wantError(t, what, err, errToken, "")
	}
	wantError(t, "an overlord's CSR", errorOf(pki.NewOverlordRequest("dc1", key, good, log, "log")), errToken,
		"create the certificate request")
}

func TestTextThatIsNotUTF8IsNotSigned(t *testing.T) {
	t.Parallel()
	const noise = "\xff"
	root := newFleet(t).root
	log := pki.LogKey{LogID: noise, Overlord: "dc1", PublicKey: make(ed25519.PublicKey, ed25519.PublicKeySize)}
	list := pki.NewRevocations().Add(now, pki.Revoked{Serial: []byte{1}, Reason: noise})
	for what, err := range map[string]error{
		"a log key":         errorOf(pki.SignLogKey(root, log)),
		"a revocation list": errorOf(pki.SignRevocations(root, list)),
		"a recovery":        errorOf(pki.SignRecovery(root, &fleetpb.Recovery{LogId: noise})),
		"a request for one": errorOf(pki.NewRecoverRequest("dc1", &fleetpb.Recovery{LogId: noise}, "", "", root.Key)),
	} {
		wantError(t, what, err, nil, "UTF-8")
	}
}
