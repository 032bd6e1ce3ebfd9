package access

import (
	"context"
	"crypto/x509"
	"errors"
	"time"

	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
)

// A restored store lacks the certificates that were granted after its backup, and they stay valid. The overlord
// records each when it appears, unless its name was revoked meanwhile.

const (
	maxBanned = 10_000
	// lostLife is how long after a restore such a certificate may still appear. A renewal records it.
	lostLife = pki.MinionLife + pki.RevokedKept
)

// MayLackCerts reports whether a restore may have lost the record of a certificate that is still valid.
func (ac *Control) MayLackCerts() bool {
	return ac.Storage.Restore().IsRecent(time.Now(), lostLife)
}

// CheckNotLockedOut refuses all but root's socket during a hold. The store may not know that an operator was revoked.
func (ac *Control) CheckNotLockedOut(c caller.Caller) error {
	if c.Local {
		return nil
	}
	return ac.Storage.CheckNotHeld()
}

// Ban refuses the certificates of an identity that the store lacks.
func (ac *Control) Ban(ctx context.Context, id pki.Identity, reason string) error {
	ac.Storage.ChangeRestore(func(r *store.Restore) {
		if r.Banned == nil {
			r.Banned = make(map[string]string)
		}
		if len(r.Banned) < maxBanned {
			r.Banned[id.String()] = reason
		}
	})
	return ac.Storage.SaveRestore(ctx)
}

// findBan returns why Ban refuses a certificate, or "". At the top it also has the certificate put on the next list.
//
//nolint:contextcheck,nolintlint // A TLS handshake has no context, and the read is short.
func (ac *Control) findBan(leaf *x509.Certificate) (reason string) {
	banned := ac.Storage.ListBans()
	if len(banned) == 0 {
		return ""
	}
	id, err := pki.IdentityOf(leaf)
	if reason = banned[id.String()]; err != nil || reason == "" {
		return ""
	}
	serial := leaf.SerialNumber.Text(16)
	if _, isRecorded := ac.recorded.Load(serial); isRecorded { // A stop asks about every session.
		return ""
	}
	if _, err = ac.Storage.DB.Cert(context.Background(), serial); err == nil {
		ac.recorded.Store(serial, true)
	}
	if !errors.Is(err, store.ErrNotFound) {
		return ""
	}
	if ac.Parent != nil && id.Role != pki.Minion { // the top records these
		return ""
	}
	if ac.Parent == nil {
		ac.AddReturned(pki.NewRevocations().Add(time.Time{}, pki.Revoke(leaf, reason)))
	}
	return reason
}

// AdoptCert records the verified certificate of a machine or operator if a restore may have lost its record.
func (ac *Control) AdoptCert(ctx context.Context, leaf *x509.Certificate) {
	r := ac.Storage.Restore()
	if r.Held() || !leaf.NotBefore.Before(r.Ended) {
		return
	}
	serial := string(leaf.SerialNumber.Bytes())
	if _, tried := ac.adopted.LoadOrStore(serial, true); tried {
		return
	}
	err := storage.TryBriefly(context.WithoutCancel(ctx), func(ctx context.Context) error { // The request may be a stop.
		err := ac.Registrar.Adopt(ctx, ac.Actor(), leaf)
		if err != nil {
			ac.adopted.Delete(serial)
		}
		return err
	})
	if err != nil {
		ac.Log.Debug("the certificate could not be recorded yet", "error", err)
	}
}

// LostSubs returns the sub-overlords that have a certificate of the root, and that the restored store does not know.
// Those whose name was revoked since are in the second list.
func (ac *Control) LostSubs() (names, revoked []string) {
	for name := range ac.lostSubs.Range {
		id := pki.Identity{Role: pki.Overlord, Name: name.(string)}
		switch {
		case ac.Fleet.IsSub(id.Name):
		case ac.Storage.ListBans()[id.String()] == "":
			names = append(names, id.Name)
		default:
			revoked = append(revoked, id.Name)
		}
	}
	return names, revoked
}
