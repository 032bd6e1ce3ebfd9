package access

import (
	"time"

	"dominion/internal/trust/pki"
)

// AddReturned enforces the entries of a list that a machine has returned, until the list in force has them.
func (ac *Control) AddReturned(list *pki.RevocationList) {
	for {
		old := ac.returned.Load()
		next := pki.NewRevocations().Add(time.Time{}, ac.Revocations().Missing(old.Add(time.Time{},
			old.Missing(list)...))...)
		if ac.returned.CompareAndSwap(old, next) {
			return
		}
	}
}

// Returned returns the entries from machines that the list in force lacks.
func (ac *Control) Returned() []pki.Revoked { return ac.Revocations().Missing(ac.returned.Load()) }
