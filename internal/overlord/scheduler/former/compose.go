package former

import (
	"slices"
	"time"

	"dominion/internal/overlord/judge"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// listMachinesLocked returns the sorted machines for which a peer gets schedules.
func (k *Keeper) listMachinesLocked(peer pki.Identity) []string {
	if peer.Role == pki.Overlord {
		return k.below[peer.Name]
	}
	return []string{peer.Name}
}

// makeOfferLocked leaves out the schedules that none of a peer's machines may run, since they may hold secrets.
func (k *Keeper) makeOfferLocked(peer pki.Identity) (offer schedules.Offer) {
	machines := k.listMachinesLocked(peer)
	offer.IsPartial = k.grounds.isHeld && !k.isJudgedAboveLocked(machines)
	if peer.Role == pki.Overlord {
		offer.Machines = target.Fold(intersect(machines, k.judged))
	}
	for _, m := range k.Storage.Maintenance().DescribeImminent(machines) {
		offer.Rests = append(offer.Rests, schedules.Rest{Machines: m.Machines, Until: time.UnixMilli(m.UntilMs)})
	}
	if k.hasHeardParent || !k.grounds.isHeld {
		passDown(&offer, k.tree.Offer, peer)
	}

	for _, e := range k.entries {
		switch {
		case intersect(machines, e.allowed) == nil:
			k.addWithdrawalLocked(&offer, e, machines)
		case !offer.IsPartial:
			denied := target.Fold(intersect(machines, e.denied))
			offer.Grants = append(offer.Grants, schedules.Grant{ID: e.ID, Lease: e.Lease, Denied: denied})
		}

		refusals := e.refusals
		if e.State == replaced && k.isLeftAloneLocked(e) { // It runs on in place of its successor.
			refusals = k.findLocked(e.Name).refusals
		}
		offer.Stops = append(offer.Stops, listStops(e.ID, refusals, machines)...)
	}
	offer.Cancel = append(offer.Cancel, k.listStoppedStraysLocked(peer.Name)...)
	return offer
}

// passDown copies what the parent has taken away.
func passDown(offer *schedules.Offer, above schedules.Offer, peer pki.Identity) {
	concerns := func(folded string) bool { return peer.Role == pki.Overlord || target.Contains(folded, peer.Name) }

	offer.Finish = slices.Clone(above.Finish)
	offer.Cancel = slices.Clone(above.Cancel)
	offer.Halt = slices.Clone(above.Halt)
	for _, s := range above.Stops {
		if s.Machines != "" && !concerns(s.Machines) {
			continue
		}
		if peer.Role != pki.Overlord {
			s.Machines = ""
		}
		offer.Stops = append(offer.Stops, s)
	}
	for _, r := range above.Rests {
		if r.Until.After(time.Now()) && concerns(r.Machines) {
			offer.Rests = append(offer.Rests, r)
		}
	}
}

// addWithdrawalLocked says what becomes of the runs of a schedule that none of the machines may have.
func (k *Keeper) addWithdrawalLocked(offer *schedules.Offer, e *entry, machines []string) {
	switch {
	case e.Halted:
		offer.Halt = append(offer.Halt, e.ID)
	case intersect(machines, e.cloned) != nil:
		offer.Finish = append(offer.Finish, e.ID)
	case e.State == active, e.State == lapsed, e.State == withdrawn, k.isLeftAloneLocked(e), !e.mayBeRunning():
	case e.State == revoked, e.ReplacedIn == revoked:
		offer.Stops = append(offer.Stops, schedules.Stop{ID: e.ID, IsFinal: true})
	case k.hasEndedAsLocked(e, stopped):
		offer.Cancel = append(offer.Cancel, e.ID)
	case k.hasEndedAsLocked(e, restored):
		offer.Cancel = append(offer.Cancel, e.ID)
		offer.Stops = append(offer.Stops, schedules.Stop{ID: e.ID, Why: "the schedule was stopped by a restore"})
	default:
		offer.Finish = append(offer.Finish, e.ID)
	}
}

// mayBeRunning reports whether a machine may still have a run of a schedule that is not active.
func (e *entry) mayBeRunning() bool {
	return e.State == paused || time.Since(e.Since) <= e.Timeout+day || e.MayRun != ""
}

// listStops returns the judge's refusals for some sorted machines.
func listStops(id string, refusals []judge.Refusal, machines []string) (stops []schedules.Stop) {
	for _, r := range refusals {
		names := intersect(machines, r.Machines)
		if names == nil {
			continue
		}

		stop := schedules.Stop{ID: id, IsFinal: !r.AllowsCleanup}
		if r.AllowsCleanup {
			stop.Why = r.Why.Detail
		}
		if len(names) < len(machines) {
			stop.Machines = target.Fold(names)
		}
		stops = append(stops, stop)
	}
	return stops
}

// intersect returns the names that are in a sorted set, or nil.
func intersect(names, set []string) (both []string) {
	for _, name := range names {
		if nameset.Contains(set, name) {
			both = append(both, name)
		}
	}
	return both
}
