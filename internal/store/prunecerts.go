package store

import (
	"context"
	"time"

	"dominion/internal/pki"
)

// CertsKept is how long a certificate stays after its end. For longer stay
//
//   - the last one of each name that was not revoked: by it a machine belongs to the fleet,
//     and its key is known when it comes back;
//   - the last one of each key that was revoked, but not replaced: neither that key nor, by a
//     rule, that name gets another.
const CertsKept = 90 * 24 * time.Hour

// oldCerts finds those that can go.
const oldCerts = `SELECT serial FROM certs c WHERE not_after_ms < $1 AND (
	revoked_ms = 0 AND EXISTS (SELECT 1 FROM certs n WHERE n.role = c.role AND n.name = c.name AND n.revoked_ms = 0
		AND (n.not_after_ms > c.not_after_ms OR n.not_after_ms = c.not_after_ms AND n.serial > c.serial))
	OR revoked_ms > 0 AND reason = '` + pki.Replaced + `'
	OR revoked_ms > 0 AND EXISTS (SELECT 1 FROM certs n WHERE n.role = c.role AND n.name = c.name AND n.fingerprint = c.fingerprint
		AND n.reason <> '` + pki.Replaced + `' AND (n.revoked_ms > c.revoked_ms OR n.revoked_ms = c.revoked_ms AND n.serial > c.serial))
) LIMIT $2`

const pruneCerts = 100_000 // at one look; the next one goes on

// certs removes certificates that ended long ago. The audit log has a record of each, from
// when it was granted. They are looked for outside of the transactions, so that nobody waits
// for that.
func (p *Pruner) certs(ctx context.Context, now time.Time) (int64, error) {
	old, err := all(ctx, p.db.q, scanText, oldCerts, ms(now.Add(-CertsKept)), pruneCerts)
	if err != nil || len(old) == 0 {
		return 0, err
	}
	return p.steps(ctx, func(tx *Tx) (int64, bool, error) {
		group := old[:min(len(old), pruneRows)]
		for _, serial := range group {
			if err := tx.DeleteCert(ctx, serial); err != nil {
				return 0, false, err
			}
		}
		old = old[len(group):]
		return int64(len(group)), len(old) > 0, nil
	})
}
