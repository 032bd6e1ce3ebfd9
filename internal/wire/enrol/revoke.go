package enrol

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/trust/pki"
)

// maxStatementKept is the size in bytes of the largest signed list that an audit record holds in full. For
// a larger list the record holds only the digest.
const maxStatementKept = 16 << 10

// revoking is a revocation that waits to be announced.
type revoking struct {
	signed []byte
	list   *pki.RevocationList
	ids    []pki.Identity

	unlisted []pki.Revoked // in place of a list, if the root's key is out of reach
	names    []revokedName // names has the certificates behind unlisted.
}

// announce passes a durable revocation to the callbacks.
func (r *Registrar) announce(rev *revoking) {
	if rev == nil {
		return
	}
	if rev.list == nil {
		r.cfg.OnUnlisted(rev.unlisted, rev.ids)
		return
	}
	r.cfg.Log.Info("certificates revoked", "number", rev.list.Number(), "identities", len(rev.ids))
	if r.cfg.OnRevoked != nil {
		r.cfg.OnRevoked(rev.signed, rev.list, rev.ids)
	}
}

// IsRevocable reports whether only the store can keep a revocation from succeeding: this overlord may revoke the role, the
// reason is valid, and no hook can veto.
func (r *Registrar) IsRevocable(id pki.Identity, reason string) bool {
	_, err := checkReason("", reason)
	mayVeto := r.hooked(id.Role, hookRemove) && r.cfg.Hooks.Has(hookRemove+"/pre")
	return err == nil && !mayVeto && (r.cfg.RelayRevoke == nil || id.Role == pki.Minion)
}

// checkReason returns the reason to record for an operator's revocation.
func checkReason(actor, reason string) (string, error) {
	if len(reason) > pki.MaxReason || !utf8.ValidString(reason) {
		return "", call.Errorf(call.Invalid, "the reason (%d bytes) must be valid UTF-8 and at most %d bytes long",
			len(reason), pki.MaxReason)
	}
	if reason == "" || sparesKey(reason) {
		return "revoked by " + actor, nil
	}
	return reason, nil
}

// vetRevoke asks the hooks about a machine that has certificates. Without hooks it returns nil. A veto is
// an error.
func (r *Registrar) vetRevoke(ctx context.Context, actor string, id pki.Identity, serial string) (*vetting, error) {
	if !r.hooked(id.Role, hookRemove) {
		return nil, nil
	}
	s := hookSubject{id: id, action: "revoke", by: actor}
	err := r.cfg.Store.Update(ctx, func(tx Tx) error {
		certs, err := tx.Certs(id)
		for _, c := range certs {
			if s.fingerprint == "" && r.mayCount(c) && (serial == "" || c.Serial == serial) {
				s.fingerprint = c.Fingerprint
			}
		}
		if left := membershipCerts(certs); s.fingerprint == "" && serial == "" && len(left) > 0 { // a removal
			s.fingerprint = lastOf(left).Fingerprint
		}
		return err
	})
	if err != nil || s.fingerprint == "" { // The plan reports that there is nothing to revoke
		return nil, err
	}
	return r.vetOrFail(ctx, hookRemove, []hookSubject{s})
}

func ofSerial(serial string) string {
	if serial == "" {
		return ""
	}
	return fmt.Sprintf(" with serial %.80q", serial)
}

// replace revokes the name's certificates under other keys.
func (r *Registrar) replace(tx Tx, a *asking, actor string) (*revoking, error) {
	certs := a.certs
	if a.Identity.Role == pki.Overlord { // revoking its issuing CAs revokes its machines too
		issuing, err := tx.Certs(pki.Identity{Role: pki.Issuing, Name: a.Identity.Name})
		if err != nil {
			return nil, err
		}
		certs = slices.Concat(certs, issuing)
	}
	var chosen []Cert
	for _, c := range certs {
		if r.mayCount(c) && c.Fingerprint != a.fingerprint {
			chosen = append(chosen, c)
			a.replaces = a.replaces || c.NotAfter.Sub(c.NotBefore) > 2*pki.ShortLife
		}
	}
	if len(chosen) == 0 {
		return nil, nil
	}
	// A node's key changes in one transaction, before the parent is asked. So a site boots alone, and the name never
	// leaves the fleet, which would stop the call that waits for this boot.
	isBelow := r.cfg.Root == nil && r.cfg.RelayRevoke != nil
	if isBelow && !a.isBoot && a.Identity.Role == pki.Minion {
		return nil, replaceAbove(actor, chosen)
	}
	return r.revokeNames(tx, actor, []revokedName{{id: a.Identity, certs: chosen, reason: pki.Replaced}})
}

// revokedName has certificates of one identity that are being revoked for one reason.
type revokedName struct {
	id     pki.Identity
	certs  []Cert
	reason string
}

// sparesKey reports whether the list gets only the serial number of a certificate with a stored reason.
func sparesKey(reason string) bool { return reason == pki.Replaced || reason == keyKept }

// revokeNames marks certificates as revoked, with a record for each name. With the root's key it also signs and stores
// the next list, with the entries in more.
func (r *Registrar) revokeNames(tx Tx, actor string, all []revokedName, more ...pki.Revoked) (*revoking, error) {
	var (
		now     = r.cfg.Now()
		ids     []pki.Identity
		entries []pki.Revoked
		limit   = maxReplaced
	)
	for _, name := range all {
		mayRelay := r.cfg.RelayRevoke != nil && name.id.Role == pki.Minion
		if r.cfg.Root == nil && r.cfg.ListAway == nil && !mayRelay {
			return nil, r.noRoot("revoke certificates")
		}
		own, err := entriesOf(name.certs, name.reason)
		if err != nil {
			return nil, err
		}
		ids = append(ids, name.id)
		entries = append(entries, own...)
		if name.reason != pki.Replaced {
			limit = pki.MaxRevocations
		}
		for _, c := range name.certs {
			c.Revoked, c.Reason = now, name.reason
			if err := tx.PutCert(c); err != nil {
				return nil, err
			}
		}
	}
	if r.cfg.Root == nil {
		for _, name := range all {
			detail := fmt.Sprintf("%d certificates: %s; asked of the host of the root's key", len(name.certs), name.reason)
			if err := r.record(tx, actor, "cert.revoke", name.id, nil, detail); err != nil {
				return nil, err
			}
		}
		return &revoking{ids: ids, unlisted: entries, names: all}, nil
	}

	rev, err := r.nextList(tx, append(entries, more...), limit)
	if err != nil {
		return nil, err
	}
	rev.ids = ids

	sum := sha256.Sum256(rev.signed)
	for i, name := range all {
		rec := &auditpb.Record{
			TimeMs: now.UnixMilli(), Actor: actor, Action: "revoked", Subject: subject(name.id), Digest: sum[:],
			Detail: fmt.Sprintf("%d certificates: %s; list number %d", len(name.certs), name.reason, rev.list.Number()),
		}
		if i == 0 && len(rev.signed) <= maxStatementKept {
			rec.Statement = rev.signed
		}
		if err := tx.Audit(rec); err != nil {
			return nil, err
		}
	}
	return rev, nil
}

// entriesOf returns the entries that revoke stored certificates.
func entriesOf(certs []Cert, reason string) ([]pki.Revoked, error) {
	entries := make([]pki.Revoked, len(certs))
	for i, c := range certs {
		leaf, err := x509.ParseCertificate(c.DER)
		if err != nil {
			return nil, fmt.Errorf("stored certificate %s: %w", c.Serial, err)
		}
		entries[i] = entry(leaf, reason)
	}
	return entries, nil
}

// nextList adds entries to the newest list and stores the result under the next number, if it has at most
// limit bytes. It prunes expired entries unless the clock is in doubt.
func (r *Registrar) nextList(tx Tx, entries []pki.Revoked, limit int) (*revoking, error) {
	old, err := r.list(tx)
	if err != nil {
		return nil, err
	}
	var list *pki.RevocationList
	now, sure := r.cfg.Look()
	if sure {
		list = old.Prune(now, slices.Concat(entries, r.prolongKeysBelow(old, now))...)
	} else {
		list = old.Add(now, entries...)
	}
	signed, err := pki.SignRevocations(r.cfg.Root, list)
	full := errors.Is(err, pki.ErrFull)
	switch {
	case err != nil && !full:
		return nil, err
	case full, len(signed) > limit:
		room := listSize{limit, limit - listOverhead}
		return nil, call.Errorf(call.Busy, "the revocation list is full (%d entries); "+
			"an entry is removed a day after its certificate has expired; %s", len(list.Entries()),
			describeReturn(dropExpired(old.Entries(), now), measureEntries(list.Entries()), room))
	}
	return &revoking{signed: signed, list: list}, tx.PutRevocations(list.Number(), signed)
}
