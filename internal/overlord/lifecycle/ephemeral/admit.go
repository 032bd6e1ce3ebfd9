package ephemeral

import (
	"context"
	"crypto/x509"
	"time"

	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// admit brings the record of an ephemeral machine in line with its certificate, before its session gets any call.
func (k *Keeper) admit(ctx context.Context, s *session.Session) error {
	name, leaf := s.Peer().Name, s.PeerCert()
	mark, isMarked := pki.EphemeralMarkOf(leaf)
	if !isMarked || s.Peer().Role != pki.Minion {
		return nil
	}

	isInTime := k.clocks.noteArrival(name, time.Now())
	if m, ok := k.Storage.Ephemeral.Own(name); ok && isInTime && m.Since.Equal(mark.Since) {
		return nil
	}

	k.retiring.Lock()
	defer k.retiring.Unlock()
	return k.recordOrAssumeLocked(ctx, name, leaf, mark)
}

// recordLocked takes back a retired machine, or records one that a restore has lost. The restored store may have the
// predecessor of that one, which is retired first.
func (k *Keeper) recordLocked(ctx context.Context, name string, leaf *x509.Certificate) error {
	if err := k.Storage.LoadEphemeral(ctx, name); err != nil {
		return err
	}

	mark, _ := pki.EphemeralMarkOf(leaf) // admit has checked it.
	if former, ok := k.Storage.Ephemeral.Own(name); ok && former.Since.Before(mark.Since) {
		const why = "a successor has had its name since before a restore"
		due := []storage.Retirement{{Name: name, Why: why, KeepsFacts: k.Fleet.Session(name) != nil}}
		if err := k.Storage.Retire(ctx, k.Actor(), due); err != nil {
			return err
		}
		k.Certs.Events.CloseAllOf(name)
		if err := k.announceRetired(ctx, name); err != nil {
			return err
		}
	}

	if err := k.Registrar.AdmitEphemeral(ctx, leaf); err != nil {
		return err
	}
	k.Certs.OnGranted(pki.Identity{Role: pki.Minion, Name: name})
	return nil
}
