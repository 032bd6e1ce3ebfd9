package enrol

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	"dominion/internal/trust/pki"
)

// Adopt records a verified certificate whose record was lost in a restore, so that it can be revoked by name. It does
// nothing if a machine's name belongs to another key. A known key needs no further row, but a machine's renewed
// certificate gets an audit record: operators' programs demand one before they open a terminal or tunnel.
func (r *Registrar) Adopt(ctx context.Context, actor string, leaf *x509.Certificate) error {
	id, err := pki.IdentityOf(leaf)
	if err != nil {
		return err
	}
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		certs, err := tx.Certs(id)
		known := slices.ContainsFunc(certs, func(c Cert) bool { return c.Fingerprint == pki.FingerprintOf(leaf) })
		isLost := !slices.ContainsFunc(certs, func(c Cert) bool { return c.Serial == leaf.SerialNumber.Text(16) })
		if err == nil && known && isLost && id.Role == pki.Minion {
			return r.recordLeaf(tx, id, leaf, unrecorded, actor, "cert.adopt")
		}
		if err != nil || known || id.Role == pki.Minion && len(membershipCerts(certs)) > 0 {
			return err
		}
		_, err = r.keepLeaf(tx, id, leaf, unrecorded, actor, "cert.adopt")
		return err
	})
	if err != nil {
		return fmt.Errorf("record the certificate of %s: %w", id, err)
	}
	return nil
}
