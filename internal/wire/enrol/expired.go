package enrol

import (
	"time"

	"dominion/internal/trust/pki"
)

// Cutoffs are the times before which an expired certificate is not renewed without an operator.
type Cutoffs struct {
	// Upgrade is when the overlord began to renew them. Until then, an administrator could rely on the expiry.
	Upgrade time.Time
	// Restore is when the store was last restored. No revocation list tells of a removal that the restore has lost,
	// once the certificate has expired.
	Restore time.Time
}

// renewsAfterExpiry reports whether the key of a member's newest certificate gets another without an operator.
func (r *Registrar) renewsAfterExpiry(c Cert) bool {
	if c.Identity.Role != pki.Minion && c.Identity.Role != pki.Overlord {
		return false
	}
	if !c.Revoked.IsZero() || c.GrantedBy == unrecorded {
		return false
	}
	cutoffs := r.cfg.Cutoffs()
	return c.NotAfter.After(cutoffs.Restore) && c.usualEnd().After(cutoffs.Upgrade)
}

// usualEnd returns when the certificate would expire if it were no short one. A short life only keeps the revocation
// list small.
func (c *Cert) usualEnd() time.Time {
	return latest(c.NotAfter, c.NotBefore.Add(pki.Backdate+pki.MinionLife))
}

// mayReturn reports whether a request is from a member that could not renew its certificate in time.
func (r *Registrar) mayReturn(a *asking) bool {
	if !a.belongs() || a.ephemeral.IsRetired() { // The disk of a retired machine must become worthless.
		return false
	}
	newest := a.certs[0]
	return newest.Fingerprint == a.fingerprint && r.renewsAfterExpiry(newest)
}

// grantReturn renews an expired certificate.
func (r *Registrar) grantReturn(tx Tx, a *asking) (Decision, error) {
	if newest := a.certs[0]; r.cfg.Now().After(newest.usualEnd()) {
		a.expired = newest.NotAfter
	}
	return r.granted(tx, a, "renewal")
}
