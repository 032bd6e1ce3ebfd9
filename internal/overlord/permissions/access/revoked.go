package access

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// revocations is the list in force, and its signed form.
type revocations struct {
	list   *pki.RevocationList
	signed []byte
}

// Revocations returns the revocation list in force.
func (ac *Control) Revocations() *pki.RevocationList { return ac.revlist.Load().list }

// SignedRevocations returns the signed form of the list in force, or nil if there is none yet.
func (ac *Control) SignedRevocations() []byte { return ac.revlist.Load().signed }

// LoadRevocations reads the signed list, and the revocations that an earlier process could not add to it.
func (ac *Control) LoadRevocations(ctx context.Context) error {
	_, entries, err := ac.Registrar.Unlisted(ctx)
	if err != nil {
		return err
	}
	ac.unsigned.Store(pki.NewRevocations().Add(time.Now(), entries...))
	row, err := ac.Storage.DB.Revocations(ctx)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	list, err := pki.ParseRevocations(ac.Keys.RootCert, row.Signed)
	if err != nil {
		return fmt.Errorf("read revocation list: %w", err)
	}
	ac.revlist.Store(&revocations{list: list, signed: row.Signed})
	return nil
}

// SetRevocations puts a list in force. It returns false if the current list is at least as new.
func (ac *Control) SetRevocations(signed []byte, list *pki.RevocationList) bool {
	r := &revocations{list: list, signed: signed}
	for {
		old := ac.revlist.Load()
		if old.list.Number() >= r.list.Number() {
			return false
		}
		if ac.revlist.CompareAndSwap(old, r) {
			return true
		}
	}
}

// relistEvery is the retry interval for adding unlisted certificates to the signed list.
const relistEvery = 10 * time.Second

// IsRevoked reports whether one of the certificates is revoked, and why: by the signed list, or
// by this overlord alone while the root's key or the store is out of reach.
func (ac *Control) IsRevoked(certs ...*x509.Certificate) (reason string, revoked bool) {
	if reason, revoked = ac.Revocations().Revoked(certs...); revoked {
		return reason, true
	}
	if reason, revoked = ac.returned.Load().Revoked(certs...); revoked {
		return reason, true
	}
	if reason, revoked = ac.unsigned.Load().Revoked(certs...); revoked || len(certs) == 0 {
		return reason, revoked
	}
	for key := range ac.lockouts.Range {
		l := key.(*lockout)
		id, _ := pki.IdentityOf(certs[0])
		if id.Role == l.role && l.names.Has(id.Name) && certs[0].NotBefore.Before(l.notBefore) {
			return l.reason, true
		}
	}
	reason = ac.findBan(certs[0])
	return reason, reason != ""
}

// lockout stands in for a revocation that is not stored yet.
type lockout struct {
	role      pki.Role
	names     nameset.Set
	reason    string
	notBefore time.Time // notBefore spares the later certificate of a successor.
}

// LockOut has all present certificates of some names count as revoked, until release is called.
func (ac *Control) LockOut(role pki.Role, names nameset.Set, reason string) (release func()) {
	l := &lockout{role: role, names: names, reason: reason, notBefore: time.Now().Add(-pki.Backdate)}
	ac.lockouts.Store(l, true)
	ac.lockoutVersion.Add(1)
	return func() {
		ac.lockouts.Delete(l)
		ac.lockoutVersion.Add(1)
	}
}

// notListed returns the entries that the signed list lacks and that have not expired.
func (ac *Control) notListed(unsigned *pki.RevocationList) []pki.Revoked {
	return slices.DeleteFunc(slices.Clone(unsigned.Entries()), func(e pki.Revoked) bool {
		now, sure := ac.TrustedTime()
		return ac.Revocations().Names(e.Serial) || sure && now.After(e.NotAfter)
	})
}

// RelistUnlisted requests a new signed list whenever a revocation is missing from it, until ctx ends.
func (ac *Control) RelistUnlisted(ctx context.Context) {
	isMissing := func() bool { return len(ac.notListed(ac.unsigned.Load())) > 0 }
	relist := func(ctx context.Context) {
		if !isMissing() {
			return
		}
		if err := ac.Registrar.Relist(ctx); err != nil {
			ac.Log.Debug("cannot add the revoked certificates to the revocation list yet", "error", err)
		}
	}
	task := core.OnChange("complete the revocation list", core.NeverFails(relist))
	ac.RunTasks(ctx, task.AtMostEvery(relistEvery).AlsoWhile(isMissing))
}

// UnlistedWarning returns a status warning if only this overlord knows of a revocation, and "" otherwise.
func (ac *Control) UnlistedWarning() string {
	n := len(ac.notListed(ac.unsigned.Load()))
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("revoked certificates that so far only this overlord refuses: %d; the other overlords will "+
		"learn of them when the host with the root key is reachable", n)
}

// CutRevokedRequests ends the open requests of revoked operators.
func (ac *Control) CutRevokedRequests() {
	for _, r := range ac.Shares.Requests() {
		if reason, revoked := ac.IsRevoked(r.Cert); revoked {
			r.cut(ErrRevoked(r.operator, reason))
		}
	}
}

// CutLapsed ends the requests whose key has no valid certificate left, because nobody could revoke that
// key. A sub-overlord does not know of renewals; a client that has renewed reconnects.
func (ac *Control) CutLapsed(ctx context.Context, now time.Time) {
	for _, r := range ac.Shares.Requests() {
		if !now.After(r.Cert.NotAfter) {
			continue
		}
		key := pki.FingerprintOf(r.Cert)
		rows, err := ac.Storage.DB.CertsOf(ctx, string(pki.Operator), r.operator)
		if err == nil && !slices.ContainsFunc(rows, func(c enrol.Cert) bool { return c.Fingerprint == key && c.Revoked.IsZero() && now.Before(c.NotAfter) }) {
			r.hangUp()
		}
	}
}

// AddUnlisted revokes certificates on this overlord alone, until a signed list names them.
func (ac *Control) AddUnlisted(entries []pki.Revoked) {
	for old := ac.unsigned.Load(); !ac.unsigned.CompareAndSwap(old, pki.NewRevocations().Add(time.Now(), append(ac.notListed(old), entries...)...)); {
		old = ac.unsigned.Load()
	}
}

// ListInForce returns the current revocation list, signed and parsed.
func (ac *Control) ListInForce() (signed []byte, list *pki.RevocationList) {
	r := ac.revlist.Load()
	return r.signed, r.list
}
