package enrol

import (
	"fmt"
	"time"

	"dominion/internal/trust/pki"
)

// removeExpired takes a machine or overlord whose certificates have all expired out of the fleet. The revocation
// list does not change, so the root's key is not needed. Like a revoked key, the removed key never gets
// another certificate.
func (r *Registrar) removeExpired(tx Tx, actor string, m *Removal, reason string) error {
	id := m.Identity
	v := m.Revocation
	for _, c := range v.Certs {
		c.Revoked, c.Reason = r.cfg.Now(), m.chooseReason(c, reason)
		if err := tx.PutCert(c); err != nil {
			return err
		}
	}
	waiting, err := tx.PendingAll()
	if err != nil {
		return err
	}
	mine, _ := split(waiting, func(p Pending) bool { return p.Identity == id && v.hasKey(p.Fingerprint) })
	if err := dropAll(tx, mine); err != nil {
		return err
	}
	return r.record(tx, actor, "revoked", id, nil, fmt.Sprintf("removed from the fleet: %s; its certificates had ended, the last on %s", reason, day(lastOf(v.Certs).NotAfter)))
}

// replaceExpired marks the expired certificates of a name whose key stays valid. They would keep it in the fleet.
func (r *Registrar) replaceExpired(tx Tx, m *Removal) error {
	certs, err := tx.Certs(m.Identity)
	if err != nil {
		return err
	}
	for _, c := range certs {
		hasExpired := c.Revoked.IsZero() && !r.mayCount(c)
		if !hasExpired || (len(m.OtherKeys) > 0 && !m.sharesKey(c)) {
			continue
		}
		c.Revoked = r.cfg.Now()
		c.Reason = pki.Replaced
		if err := tx.PutCert(c); err != nil {
			return err
		}
	}
	return nil
}

// lastOf returns the certificate that expires last. certs must not be empty.
func lastOf(certs []Cert) Cert {
	last := certs[0]
	for _, c := range certs {
		if c.NotAfter.After(last.NotAfter) {
			last = c
		}
	}
	return last
}

func day(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// noneToRevoke says why there is nothing to revoke, and what to do.
func noneToRevoke(id pki.Identity, serial string, certs []Cert) string {
	why := fmt.Sprintf("%s has no valid certificate%s", id, ofSerial(serial))
	left := membershipCerts(certs)
	switch {
	case len(certs) == 0:
		return why + "; see dominion cert list for certificates, and dominion cert pending for requests"
	case len(left) == 0:
		return why + "; dominion cert list shows all certificates"
	case id.Role == pki.Operator:
		return fmt.Sprintf("%s: the last one expired on %s, so there is nothing to revoke; "+
			"dominion cert list shows all certificates", why, day(lastOf(left).NotAfter))
	case serial != "":
		return why + "; dominion cert list shows all certificates; omit the serial number to revoke every certificate"
	}
	return why + "; dominion cert list shows all certificates"
}
