package enrol

import (
	"time"

	"dominion/internal/pki"
)

// lapsed reports whether a minion asks whose certificate was a short one that it could not
// renew in time, as when the overlord was down.
func lapsed(a *asking, conflict string, now time.Time) bool {
	return conflict == "" && len(a.certs) > 0 && a.certs[0].Fingerprint == a.fingerprint && a.certs[0].returns(now)
}

// returns reports whether the key of a minion's newest certificate gets another one by
// itself when that has ended. A short life is for the sake of the revocation list alone:
// the key is as good as it would be with any other certificate.
func (c *Cert) returns(now time.Time) bool {
	return c.Identity.Role == pki.Minion && c.Revoked.IsZero() && c.GrantedBy != unrecorded && now.Before(c.NotBefore.Add(pki.Backdate+pki.MinionLife))
}
