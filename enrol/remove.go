package enrol

import (
	"context"
	"fmt"
	"time"

	"dominion/pki"
)

// remove takes a machine or an overlord out of the fleet whose certificates have all
// ended, and gives their serials; none when it has one that counts, or does not belong to
// the fleet. There is nothing to put on the revocation list, so the root's key is not needed.
// Its key gets no certificate any more, as that of one that was revoked.
func (r *Registrar) remove(ctx context.Context, actor string, id pki.Identity, reason string) (serials []string, err error) {
	if id.Role != pki.Minion && id.Role != pki.Overlord {
		return nil, nil
	}
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		certs, err := r.endedOf(tx, id)
		if err != nil || len(certs) == 0 {
			return err
		}
		keys := make(map[string]bool)
		for _, c := range certs {
			c.Revoked, c.Reason = r.cfg.Now(), reason
			if err := tx.PutCert(c); err != nil {
				return err
			}
			keys[c.Fingerprint] = true
			serials = append(serials, c.Serial)
		}
		waiting, err := tx.PendingAll()
		if err != nil {
			return err
		}
		mine, _ := split(waiting, func(p Pending) bool { return p.Identity == id && keys[p.Fingerprint] })
		if err := dropAll(tx, mine); err != nil {
			return err
		}
		return r.record(tx, actor, "revoked", id, nil, fmt.Sprintf("removed from the fleet: %s; its certificates had ended, the last on %s", reason, day(lastOf(certs).NotAfter)))
	})
	if err != nil {
		return nil, fmt.Errorf("remove %s: %w", id, err)
	}
	return serials, nil
}

// endedOf gives the certificates of an identity that were not revoked, when it belongs to
// the fleet and all of them have ended.
func (r *Registrar) endedOf(tx Tx, id pki.Identity) (ended []Cert, err error) {
	certs, err := tx.Certs(id)
	if err != nil || len(lasting(certs)) == 0 {
		return nil, err
	}
	if id.Role == pki.Overlord { // with it goes what it has signed
		issuing, err := tx.Certs(pki.Identity{Role: pki.Issuing, Name: id.Name})
		if err != nil {
			return nil, err
		}
		certs = append(certs, issuing...)
	}
	for _, c := range certs {
		if r.mayCount(c) {
			return nil, nil
		}
		if c.Revoked.IsZero() {
			ended = append(ended, c)
		}
	}
	return ended, nil
}

// lastOf gives the certificate that ends last, of at least one.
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
	left := lasting(certs)
	switch {
	case len(certs) == 0:
		return why + "; dominion cert list shows all, and dominion cert pending who waits for one"
	case len(left) == 0:
		return why + "; dominion cert list shows all"
	case id.Role == pki.Operator:
		return fmt.Sprintf("%s: the last one ended on %s, so there is nothing to revoke; dominion cert list shows all", why, day(lastOf(left).NotAfter))
	case serial != "":
		return why + "; dominion cert list shows all, and without a serial number all that it has is revoked"
	}
	return why + "; dominion cert list shows all"
}
