package store

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"time"

	"dominion/internal/store/column"
	"dominion/internal/store/meta"
	"dominion/internal/store/scan"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// CarryRevocations copies the store's refusals into the snapshot that is about to replace it: revoked certificates and
// names, the list and the policy if they are newer, and cancellations. It returns how many revocations it lacked.
func (r *Reader) CarryRevocations(ctx context.Context, tx *sql.Tx) (carried int, err error) {
	revoked, err := r.RevokedCerts(ctx, time.UnixMilli(1))
	if err != nil {
		return 0, err
	}
	list, err := r.Revocations(ctx)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return 0, err
	}
	for _, c := range revoked {
		changed, err := tx.ExecContext(ctx, `INSERT INTO certs
			(serial, role, name, fingerprint, der, not_before_ms, not_after_ms, granted_by, granted_ms, revoked_ms, reason)
			VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)
			ON CONFLICT (serial) DO UPDATE SET revoked_ms = excluded.revoked_ms, reason = excluded.reason WHERE revoked_ms = 0`,
			c.Serial, string(c.Identity.Role), c.Identity.Name, c.Fingerprint, column.NotNull(c.DER), column.Millis(c.NotBefore),
			column.Millis(c.NotAfter),
			c.GrantedBy, column.Millis(c.NotBefore.Add(pki.Backdate)), column.Millis(c.Revoked), c.Reason)
		if err != nil {
			return 0, err
		}
		n, _ := changed.RowsAffected() // SQLite always counts
		carried += int(n)
	}
	if list.Number > 0 {
		_, err := tx.ExecContext(ctx, `INSERT INTO revocations (number, signed, issued_ms)
			SELECT $1, $2, $3 WHERE NOT EXISTS (SELECT 1 FROM revocations WHERE number >= $1)`, int64(list.Number), list.Signed, column.Millis(list.Issued))
		if err != nil {
			return 0, err
		}
	}
	bans, err := carryBans(ctx, r, tx)
	if err = errors.Join(err, carryCancellations(ctx, r, tx), carryPolicy(ctx, r, tx)); err != nil {
		return 0, err
	}
	return carried + bans, nil
}

// carryBans copies the names that were revoked after an earlier restore, and whose certificates have not appeared.
func carryBans(ctx context.Context, from *Reader, to *sql.Tx) (carried int, err error) {
	old, err := from.Restore(ctx)
	if err != nil {
		return 0, err
	}
	kept, _, err := metaRestore.Get(ctx, meta.On(to))
	if err != nil {
		return 0, err
	}
	if kept.Banned == nil {
		kept.Banned = make(map[string]string)
	}
	for name, reason := range old.Banned {
		role, short, _ := strings.Cut(name, "/")
		certs, err := from.CertsOf(ctx, role, short)
		if err != nil {
			return 0, err
		}
		admittedAgain := slices.ContainsFunc(certs, func(c enrol.Cert) bool { return c.Revoked.IsZero() })
		if !admittedAgain && kept.Banned[name] == "" {
			if kept.Banned[name] = reason; len(certs) == 0 { // The others are counted as certificates.
				carried++
			}
		}
	}
	if len(kept.Banned) == 0 {
		return 0, nil
	}
	return carried, metaRestore.Set(ctx, meta.On(to), kept)
}

// carryCancellations cancels the snapshot's open jobs that were cancelled later, so that root cannot keep them.
func carryCancellations(ctx context.Context, from *Reader, to *sql.Tx) error {
	scanID := func(s scan.Row) (id []byte, err error) {
		err = s.Scan(&id)
		return id, err
	}
	ids, err := scan.All(ctx, from.q, scanID, "SELECT id FROM jobs WHERE cancelled_ms > 0")
	for _, id := range ids {
		if err == nil {
			_, err = to.ExecContext(ctx, `UPDATE jobs SET cancelled_ms = $1
				WHERE id = $2 AND closed_ms = 0 AND cancelled_ms = 0`, column.Millis(time.Now()), id)
		}
	}
	return err
}
