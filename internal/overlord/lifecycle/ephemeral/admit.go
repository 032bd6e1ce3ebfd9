package ephemeral

import (
	"context"
	"crypto/x509"
	"errors"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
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
	if !k.Storage.Held() {
		return k.recordLocked(ctx, name, leaf)
	}

	// The store takes no record during a hold, but needs the machine as a witness.
	m, hasRecord := k.Storage.Ephemeral.Own(name)
	if hasRecord && m.Since.After(mark.Since) {
		return call.Errorf(call.Denied, "the name %s now belongs to another machine", name)
	}
	if k.assumed == nil {
		k.assumed = make(map[string]*x509.Certificate)
	}
	k.assumed[name] = leaf
	k.Storage.Ephemeral.Assume(enrol.EphemeralMachine{EphemeralMark: mark, Name: name, IsSuccessor: true})
	return nil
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

// settleAssumed records the machines that have connected during a hold, once that is over.
func (k *Keeper) settleAssumed(ctx context.Context) (err error) {
	k.retiring.Lock()
	defer k.retiring.Unlock()
	if k.Storage.Held() {
		return nil
	}

	for name, leaf := range k.assumed {
		failure := k.recordLocked(ctx, name, leaf)
		if failure == nil || call.CodeOf(failure) == call.Denied {
			delete(k.assumed, name)
		}
		if s := k.Fleet.Session(name); s != nil && call.CodeOf(failure) == call.Denied && s.PeerCert().Equal(leaf) {
			s.Close(call.Denied, call.DetailOf(failure))
		}
		err = errors.Join(err, failure)
	}
	return err
}

// isUnsettled reports whether the records may lack machines because of a restore.
func (k *Keeper) isUnsettled() bool {
	k.retiring.Lock()
	defer k.retiring.Unlock()
	return k.Storage.Held() || len(k.assumed) > 0
}
