package jobs

import (
	"slices"

	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// formerPeer stands in a stop for a peer whose name has gone to another key. It is no valid name, so the successor is
// never told in its place, and cannot confirm for it.
const formerPeer = "(replaced)"

var errReplaced = call.Errorf(call.Revoked, "the machine was replaced")

// StopReplaced stops the timed orders that a peer had before its name went to another key. Call it before the
// successor has its certificate.
func (jm *Manager) StopReplaced(id pki.Identity) {
	if id.Role == pki.Operator {
		return
	}
	for _, r := range jm.Table.All() {
		if !r.Run.Plan.Order.Timed() || !r.NeedsPeer(id.Name) || r.unsent.has(id.Name) {
			continue
		}
		if s := jm.Fleet.Session(id.Name); s != nil {
			if _, revoked := jm.access.PeerRevoked(s); revoked { // It can still confirm.
				jm.Dismiss([]*session.Session{s})
			}
		}
		held := slices.DeleteFunc(r.Run.Waiting(call.MaxMachines), func(m string) bool {
			return r.Run.NextHop(m) != id.Name || !r.Run.Awaits(m)
		})
		r.refuse(recheck.Refusal{Machines: held, Why: errReplaced, Unreachable: true})
	}
	jm.stops.markReplaced(id.Name)
	jm.keepStops()
}

// markReplaced hands the timed orders that a peer has not given up to formerPeer.
func (t *stopTable) markReplaced(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, st := range t.byJob {
		for m, peer := range st.open {
			if peer == name && !st.Starts.IsZero() {
				st.open[m], st.dirty = formerPeer, true
			}
		}
	}
}
