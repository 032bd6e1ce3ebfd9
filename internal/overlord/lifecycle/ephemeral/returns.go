package ephemeral

import (
	"time"

	"dominion/internal/overlord/shared/sessiontable"
)

// returns follows the machines that were connected when the overlord stopped listening. Until they have had the time to
// reconnect, no order leaves them out. Those that then stay away count as lost. Keeper.retiring guards it.
type returns struct {
	awaited map[string]bool
	since   time.Time            // since is when the overlord began to listen again.
	missing map[string]time.Time // missing has the machines that did not return, and since when they were awaited.
	offline map[string]bool      // offline has the machines that were offline at the last look, and not awaited.
}

// review takes one look into account.
func (r *returns) review(machines []ownMachine, phase phase, now time.Time) {
	if phase == deaf {
		r.since = now
	}
	awaited, missing, offline := make(map[string]bool), make(map[string]time.Time), make(map[string]bool)
	for _, m := range machines {
		isConnected := m.state.Session != nil
		hasReturned := m.hasArrived || isConnected && m.state.Since.After(r.since)
		isAwaited := !hasReturned && !m.state.HasStopped() && (r.awaited[m.Name] || phase == deaf && !r.offline[m.Name])
		switch since, isMissing := r.missing[m.Name]; {
		case isAwaited && phase != settled:
			awaited[m.Name] = true
			continue
		case isConnected:
			continue
		case isAwaited:
			missing[m.Name] = r.since
		case isMissing && !m.state.Since.After(since.Add(returnTime)):
			missing[m.Name] = since
		}
		offline[m.Name] = true
	}
	r.awaited, r.missing, r.offline = awaited, missing, offline
}

// loadReturns awaits the machines for which the last process has stored no absence.
func (k *Keeper) loadReturns() {
	k.retiring.Lock()
	defer k.retiring.Unlock()
	r := &k.returns
	r.awaited, r.offline = make(map[string]bool), make(map[string]bool)
	for _, m := range k.Storage.Ephemeral.ListOwn() {
		if state, _ := k.Fleet.State(m.Name); state.Reason == sessiontable.NotBackYet {
			r.awaited[m.Name] = true
		} else {
			r.offline[m.Name] = true
		}
	}
	k.Storage.Ephemeral.SetAwaited(r.awaited)
}

// watchReturnsLocked brings the awaited machines up to date.
func (k *Keeper) watchReturnsLocked(machines []ownMachine, now time.Time) {
	for i := range machines {
		machines[i].hasArrived = k.clocks.hasArrived(machines[i].Name, now.Add(-2*mostPerLook))
	}
	k.forgetReturnsOfBackupLocked(machines)
	k.returns.review(machines, k.clocks.findPhase(), now)
	k.Storage.Ephemeral.SetAwaited(k.returns.awaited)
}
