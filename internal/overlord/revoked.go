package overlord

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/enrol"
	"dominion/internal/pki"
	"dominion/internal/store"
)

// relistEvery is the time between two tries to get unlisted certificates on a signed list.
const relistEvery = 10 * time.Second

// isRevoked reports whether one of the certificates is revoked, and why: by the signed list, or
// by this overlord alone while the root's key is out of reach.
func (o *Overlord) isRevoked(certs ...*x509.Certificate) (reason string, revoked bool) {
	if reason, revoked = o.revoked().Revoked(certs...); revoked {
		return reason, true
	}
	return o.unsigned.Load().Revoked(certs...)
}

// loadUnlisted refuses what an earlier process revoked without the root's key.
func (o *Overlord) loadUnlisted(ctx context.Context) error {
	_, entries, err := o.registrar.Unlisted(ctx)
	o.unsigned.Store(pki.NewRevocations().Add(time.Now(), entries...))
	return err
}

// onUnlisted puts a revocation in force here that no signed list names yet.
func (o *Overlord) onUnlisted(entries []pki.Revoked, ids []pki.Identity) {
	for old := o.unsigned.Load(); !o.unsigned.CompareAndSwap(old, pki.NewRevocations().Add(time.Now(), append(o.notListed(old), entries...)...)); {
		old = o.unsigned.Load()
	}
	o.background.Go(func() {
		o.cutRevoked()
		o.cutOperators()
		o.dropRevoked(ids)
	})
}

// notListed returns the entries that the signed list still has to name.
func (o *Overlord) notListed(unsigned *pki.RevocationList) []pki.Revoked {
	return slices.DeleteFunc(slices.Clone(unsigned.Entries()), func(e pki.Revoked) bool {
		now, sure := o.mayRemove()
		return o.revoked().Names(e.Serial) || sure && now.After(e.NotAfter)
	})
}

// relistUnlisted asks for a signed list whenever one is missing, until ctx ends.
func (o *Overlord) relistUnlisted(ctx context.Context) {
	tick := time.NewTicker(relistEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if len(o.notListed(o.unsigned.Load())) == 0 {
			continue
		}
		if err := o.registrar.Relist(ctx); err != nil {
			o.log.Debug("revoked certificates are not on the list yet", "error", err)
		}
	}
}

// unlistedWarning says for status that only this overlord knows of a revocation; empty: all do.
func (o *Overlord) unlistedWarning() string {
	n := len(o.notListed(o.unsigned.Load()))
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("revoked certificates that only this overlord refuses: %d; the others learn of them when the host of the root's key answers", n)
}

// cutOperators ends the open requests and the waiting orders of revoked operators.
func (o *Overlord) cutOperators() {
	for _, r := range o.shares.requests() {
		if reason, revoked := o.isRevoked(r.cert); revoked {
			r.cut(errRevoked(r.operator, reason))
		}
	}
	o.reviewJobs()
}

// cutLapsed ends the requests whose key has no valid certificate any more, since nobody could revoke
// it. A sub-overlord knows of no renewal; a client that has one connects again.
func (o *Overlord) cutLapsed(ctx context.Context, now time.Time) {
	for _, r := range o.shares.requests() {
		if !now.After(r.cert.NotAfter) {
			continue
		}
		key := pki.FingerprintOf(r.cert)
		rows, err := o.storage.db.CertsOf(ctx, string(pki.Operator), r.operator)
		if err == nil && !slices.ContainsFunc(rows, func(c enrol.Cert) bool { return c.Fingerprint == key && c.Revoked.IsZero() && now.Before(c.NotAfter) }) {
			r.hangUp()
		}
	}
}

// stillIn refuses a transaction of an operator who was revoked after his request was accepted. A
// token made in that moment would outlive him.
func (c caller) stillIn(ctx context.Context, tx *store.Tx) error {
	if c.root == nil {
		return nil
	}
	rows, err := tx.CertsOf(ctx, string(c.Role), c.Name)
	if err != nil {
		return err
	}
	key := pki.FingerprintOf(c.cert)
	revoked := slices.ContainsFunc(rows, func(r enrol.Cert) bool {
		return r.Fingerprint == key && !r.Revoked.IsZero() && r.Reason != pki.Replaced
	})
	if len(rows) == 0 { // a sub-overlord has only the list
		list, err := enrolTx{ctx: ctx, tx: tx}.list(c.root)
		if err != nil {
			return err
		}
		_, revoked = list.Revoked(c.cert)
	}
	if revoked {
		return call.Errorf(call.Revoked, "the certificate of %s was revoked", c.Identity)
	}
	return nil
}

// list returns the stored revocation list.
func (t enrolTx) list(root *x509.Certificate) (*pki.RevocationList, error) {
	signed, err := t.Revocations()
	if err != nil || len(signed) == 0 {
		return pki.NewRevocations(), err
	}
	list, err := pki.ParseRevocations(root, signed)
	if err != nil {
		return nil, fmt.Errorf("stored list: %w", err)
	}
	return list, nil
}

// withdrawListed closes, at a sub-overlord, the ways back in of the operators that a list names anew.
func (o *Overlord) withdrawListed(tx enrolTx, actor string, before, list *pki.RevocationList) error {
	for _, e := range list.Entries() {
		id, err := pki.ParseIdentity(e.Identity)
		if err != nil || id.Role != pki.Operator || before.Names(e.Serial) {
			continue
		}
		if err := enrol.Withdraw(tx, actor, id, o.mayRemove); err != nil {
			return err
		}
	}
	return nil
}
