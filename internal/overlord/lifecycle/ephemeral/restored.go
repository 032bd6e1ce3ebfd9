package ephemeral

import (
	"context"
	"crypto/x509"
	"errors"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// This file has what the hold after a restore changes for ephemeral machines.

// recordOrAssumeLocked records a machine that has connected.
func (k *Keeper) recordOrAssumeLocked(
	ctx context.Context, name string, leaf *x509.Certificate, mark pki.EphemeralMark,
) error {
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

// canMachinesReturn reports whether the overlord could record a machine now, so that its absence counts.
func (k *Keeper) canMachinesReturn() bool { return !k.Storage.Held() && k.Storage.Problem() == "" }

// forgetReturnsOfBackupLocked awaits no machine during a hold. Those of a backup may have said goodbye long ago.
func (k *Keeper) forgetReturnsOfBackupLocked(machines []ownMachine) {
	if !k.Storage.Held() {
		return
	}
	k.returns = returns{offline: make(map[string]bool)}
	for _, m := range machines {
		k.returns.offline[m.Name] = m.state.Session == nil
	}
}
