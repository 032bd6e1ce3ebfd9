package storage

import (
	"context"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// ListChange describes a revocation list with entries that this overlord did not make.
type ListChange struct {
	Root  *x509.Certificate
	Actor string
	Look  func() (now time.Time, sure bool)
	// Next returns the list that follows the stored one. A list whose number is not higher is ignored.
	Next func(before *pki.RevocationList) (pki.SignedList, error)
	// Lost says that the entries were made here and lost in a restore. The ways back in of machines are then
	// closed too, and not only those of operators.
	Lost bool
}

// StoreList stores a list, and marks the certificates issued here that it names as revoked. It returns the list
// and their identities.
func (k *Storage) StoreList(ctx context.Context, ch ListChange) (next pki.SignedList, ids []pki.Identity, err error) {
	now, sure := ch.Look()
	ended := now
	if !sure {
		ended = time.Time{} // the clock is in doubt, so include certificates that seem expired
	}
	certs, err := k.DB.CertsAt(ctx, ended)
	if err != nil {
		return next, nil, err
	}
	err = k.UpdateCerts(store.Urgent(ctx), func(t EnrolTx) error {
		ids = nil
		before, err := t.List(ch.Root)
		if err != nil {
			return err
		}
		if next, err = ch.Next(before); err != nil || before.Number() >= next.List.Number() {
			return err
		}
		if err := ch.withdrawListed(t, before, next.List); err != nil {
			return err
		}
		expired, err := t.listExpiredOfNewKeys(before, next.List, ended)
		if err != nil {
			return err
		}
		for _, c := range slices.Concat(certs, expired) {
			leaf, err := x509.ParseCertificate(c.DER)
			if err != nil {
				return fmt.Errorf("stored certificate %s: %w", c.Serial, err)
			}
			why, named := next.List.Revoked(leaf)
			if !named {
				continue
			}
			c.Revoked, c.Reason = now, why
			if err := t.PutCert(c); err != nil {
				return err
			}
			ids = append(ids, c.Identity)
			if why != pki.Replaced && c.Identity.Role == pki.Minion { // Its tokens would let it back in.
				if err := enrol.Withdraw(t, ch.Actor, c.Identity, ch.Look); err != nil {
					return err
				}
			}
		}
		if err := t.PutRevocations(next.List.Number(), next.Signed); err != nil {
			return err
		}
		return t.Audit(&auditpb.Record{
			TimeMs: now.UnixMilli(), Actor: ch.Actor, Action: "revocations",
			Subject: fmt.Sprintf("list/%d", next.List.Number()),
			Detail: fmt.Sprintf("%d entries; %d certificates that were granted here", len(next.List.Entries()),
				len(ids)),
		})
	})
	return next, ids, err
}

// listExpiredOfNewKeys returns the unrevoked certificates that had expired at a time, and whose key list revokes and
// before does not. They would be renewed once the entry has left the list.
func (t EnrolTx) listExpiredOfNewKeys(before, list *pki.RevocationList, at time.Time) (out []enrol.Cert, _ error) {
	seen := make(map[string]bool)
	for _, e := range list.Entries() {
		key := e.Fingerprint()
		if e.Identity == "" || before.Names(e.Serial) || seen[key] {
			continue
		}
		seen[key] = true

		owners, err := t.NamesOfKey(key)
		if err != nil {
			return nil, err
		}
		for _, id := range owners {
			certs, err := t.Certs(id)
			if err != nil {
				return nil, err
			}
			out = append(out, slices.DeleteFunc(certs, func(c enrol.Cert) bool {
				return c.Fingerprint != key || !c.Revoked.IsZero() || c.NotAfter.After(at)
			})...)
		}
	}
	return out, nil
}

// withdrawListed calls enrol.Withdraw for the identities that list revokes and before does not.
func (ch ListChange) withdrawListed(tx EnrolTx, before, list *pki.RevocationList) error {
	for _, e := range list.Entries() {
		id, err := pki.ParseIdentity(e.Identity)
		if err != nil || id.Role != pki.Operator && !ch.Lost || before.Names(e.Serial) {
			continue
		}
		if err := enrol.Withdraw(tx, ch.Actor, id, ch.Look); err != nil {
			return err
		}
		if ch.Lost && id.Role == pki.Minion {
			if err := ch.noteRevokedName(tx, id, e); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteRevokedName stores a row for a machine that was admitted and revoked after the backup, so that no autosign rule
// admits its name again. The certificate itself is lost.
func (ch ListChange) noteRevokedName(tx EnrolTx, id pki.Identity, e pki.Revoked) error {
	if known, err := tx.Certs(id); err != nil || len(known) > 0 {
		return err
	}
	now, _ := ch.Look()
	return tx.PutCert(enrol.Cert{
		Identity: id, Serial: new(big.Int).SetBytes(e.Serial).Text(16), Fingerprint: e.Fingerprint(),
		NotBefore: now.Add(-pki.Backdate), NotAfter: e.NotAfter, GrantedBy: "lost in a restore", Revoked: now,
		Reason: e.Reason,
	})
}
