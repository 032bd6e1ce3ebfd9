package enrol

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/trust/pki"
)

// past reports whether t has certainly passed. It is false while the clock is in doubt.
func (r *Registrar) past(t time.Time) bool {
	now, sure := r.cfg.Look()
	return sure && !now.Before(t)
}

// lapsed reports whether a waiting or rejected request has expired.
func (r *Registrar) lapsed(p Pending) bool { return r.past(p.Last.Add(PendingLife)) }

// mayCount reports whether a peer may accept a certificate, now or later, unless it is revoked.
func (r *Registrar) mayCount(c Cert) bool { return c.Revoked.IsZero() && !r.past(c.NotAfter) }

// unusable reports whether the request's key has a live certificate that no peer accepts. Either it is not
// valid yet, because a clock was ahead, or its issuing CA has been replaced, for example after a theft of
// the CA's key. Such a certificate still proves that the key was admitted.
func (r *Registrar) unusable(a *asking, now time.Time) bool {
	found := false
	for _, c := range a.certs {
		if c.Fingerprint != a.fingerprint {
			continue
		}
		if c.GrantedBy == unrecorded {
			return false
		}
		found = found || c.Live(now) && (c.Early(now) || !r.current(c))
	}
	return found
}

// grantReplacement grants the request's key a certificate in place of an unusable or due one.
func (r *Registrar) grantReplacement(tx Tx, a *asking) (Decision, error) {
	c, err := r.grant(tx, pki.Template{Identity: a.Identity, PublicKey: a.PublicKey}, "renewal"+a.over.passed(), a.Identity.String(), "renewed")
	if err != nil {
		return Decision{}, err
	}
	return Decision{State: StateGranted, Chain: r.chain(a.Identity.Role, c.DER)}, tx.DeletePending(a.Identity, a.fingerprint)
}

// lost is a revoked certificate that has not expired and is missing from the list.
type lost struct {
	leaf   *x509.Certificate
	reason string
}

// Relist adds the certificates that the store marks as revoked but the revocation list lacks, for example
// because a clock that was ahead pruned them. A sub-overlord asks the host of the root's key to do it.
func (r *Registrar) Relist(ctx context.Context) error {
	if r.cfg.ListAway != nil {
		_, err := r.listAway(ctx)
		return err
	}
	var rev *revoking
	var above []lost
	err := r.cfg.Store.Update(ctx, func(tx Tx) error {
		list, err := r.list(tx)
		if err != nil {
			return err
		}
		all, err := r.lost(tx, list)
		switch {
		case err != nil || len(all) == 0:
			return err
		case r.cfg.Root != nil:
			rev, err = r.relist(tx, all)
			return err
		}
		for _, x := range all {
			if _, covered := list.Revoked(x.leaf); !covered && r.cfg.RelayRevoke != nil {
				above = append(above, x)
			}
		}
		return nil
	})
	if err == nil {
		err = r.relistAbove(ctx, above)
	}
	if err != nil {
		return fmt.Errorf("add missing entries to the revocation list: %w", err)
	}
	r.announce(rev)
	return nil
}

// relistAbove asks the host of the root's key to list certificates again, the merely replaced ones last. The
// parent limits the rate, so the rarest reason comes first: a stolen key must not wait behind hundreds of removals. A
// refusal does not stop the remaining requests.
func (r *Registrar) relistAbove(ctx context.Context, all []lost) error {
	byReason := make(map[string][][]byte)
	for _, x := range all {
		byReason[x.reason] = append(byReason[x.reason], x.leaf.Raw)
	}
	reasons := slices.Sorted(maps.Keys(byReason))
	slices.SortStableFunc(reasons, func(a, b string) int { return len(byReason[a]) - len(byReason[b]) })
	if _, there := byReason[pki.Replaced]; there {
		reasons = append(slices.DeleteFunc(reasons, func(s string) bool { return s == pki.Replaced }), pki.Replaced)
	}
	var refused error
	for _, reason := range reasons {
		for leaves := range slices.Chunk(byReason[reason], pki.MaxRevokeCerts) {
			_, err := r.cfg.RelayRevoke(ctx, pki.RevokeRequest{Overlord: r.cfg.Overlord, Leaves: leaves, Reason: reason, Actor: "overlord/" + r.cfg.Overlord})
			if code := call.CodeOf(err); code == call.Busy || code == call.Unavailable || ctx.Err() != nil {
				return err
			}
			refused = errors.Join(refused, err)
		}
	}
	return refused
}

// list returns the newest revocation list.
func (r *Registrar) list(tx Tx) (*pki.RevocationList, error) {
	signed, err := tx.Revocations()
	if err != nil || len(signed) == 0 {
		return pki.NewRevocations(), err
	}
	if last := r.parsed.Load(); last != nil && bytes.Equal(last.Signed, signed) { // Each enrolment asks.
		return last.List, nil
	}

	list, err := pki.ParseRevocations(r.cfg.RootCert, signed)
	if err != nil {
		return nil, fmt.Errorf("stored list: %w", err)
	}
	r.parsed.Store(&pki.SignedList{Signed: bytes.Clone(signed), List: list})
	return list, nil
}

// lost returns the revoked certificates that list lacks.
func (r *Registrar) lost(tx Tx, list *pki.RevocationList) (out []lost, err error) {
	now, _ := r.cfg.Look()
	rows, err := tx.RevokedCerts(now.Add(time.Hour - pki.RevokedKept)) // skip entries that the signer is about to prune
	for _, c := range rows {
		serial, ok := new(big.Int).SetString(c.Serial, 16)
		if !ok || list.Names(serial.Bytes()) || len(c.DER) == 0 || c.Early(now) { // an early one was never pruned, or this clock is behind
			continue
		}
		leaf, err := x509.ParseCertificate(c.DER)
		if err != nil {
			return nil, fmt.Errorf("stored certificate %s: %w", c.Serial, err)
		}
		out = append(out, lost{leaf: leaf, reason: chooseListedReason(c.Reason)})
	}
	return out, err
}

// relist makes the next list with the lost entries. If they do not fit, it omits the replaced ones.
func (r *Registrar) relist(tx Tx, all []lost) (*revoking, error) {
	var entries, revoked []pki.Revoked
	for _, x := range all {
		e := entry(x.leaf, x.reason)
		entries = append(entries, e)
		if x.reason != pki.Replaced {
			revoked = append(revoked, e)
		}
	}
	rev, err := r.nextList(tx, entries, maxReplaced)
	if call.CodeOf(err) == call.Busy {
		if entries = revoked; len(revoked) == 0 {
			return nil, nil
		}
		rev, err = r.nextList(tx, entries, pki.MaxRevocations)
	}
	if err != nil {
		return nil, err
	}
	return rev, r.recordList(tx, rev, fmt.Sprintf("%d certificates that were revoked are on the list again", len(entries)))
}

func (r *Registrar) recordList(tx Tx, rev *revoking, detail string) error {
	sum := sha256.Sum256(rev.signed)
	return tx.Audit(&auditpb.Record{
		TimeMs: r.cfg.Now().UnixMilli(), Actor: "overlord/" + r.cfg.Overlord, Action: "revocations", Subject: fmt.Sprintf("list/%d", rev.list.Number()), Digest: sum[:],
		Detail: detail,
	})
}

// entry returns the list entry for a revoked certificate.
func entry(leaf *x509.Certificate, reason string) pki.Revoked {
	if sparesKey(reason) {
		return pki.RevokeSerial(leaf)
	}
	return pki.Revoke(leaf, reason)
}
