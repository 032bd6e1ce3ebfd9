package storage

import (
	"slices"
	"sync"

	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// keyIndex finds the identities of a key. The store has no index for that, and each enrolment asks. It may keep
// identities whose certificates were pruned, or whose transaction has failed.
type keyIndex struct {
	mu    sync.Mutex
	names map[string][]pki.Identity // The keys are fingerprints. It is nil until the first question.
}

// add notes a new certificate.
func (x *keyIndex) add(c enrol.Cert) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.names != nil {
		addName(x.names, c)
	}
}

func addName(names map[string][]pki.Identity, c enrol.Cert) {
	if !slices.Contains(names[c.Fingerprint], c.Identity) {
		names[c.Fingerprint] = append(names[c.Fingerprint], c.Identity)
	}
}

// NamesOfKey implements enrol.CertTx.
func (t EnrolTx) NamesOfKey(fingerprint string) ([]pki.Identity, error) {
	t.keys.mu.Lock()
	defer t.keys.mu.Unlock()
	if t.keys.names == nil {
		names := make(map[string][]pki.Identity)
		for c, err := range t.Tx.EachCert(t.Ctx, "") {
			if err != nil {
				return nil, err
			}
			addName(names, c)
		}
		t.keys.names = names
	}
	return slices.Clone(t.keys.names[fingerprint]), nil
}
