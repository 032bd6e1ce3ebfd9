package scheduler

import (
	"slices"
	"time"

	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// listMachines returns the sorted machines for which a peer gets schedules.
func (p *plan) listMachines(peer pki.Identity) []string {
	if peer.Role == pki.Overlord {
		return p.below[peer.Name]
	}
	return []string{peer.Name}
}

// makeOffer leaves out the schedules that none of a peer's machines may run, since they may hold secrets.
func (p *plan) makeOffer(peer pki.Identity, now time.Time) (offer schedules.Offer) {
	machines := p.listMachines(peer)
	offer.IsPartial = p.isFromBackup && !p.isJudgedAbove(machines)
	if peer.Role == pki.Overlord {
		offer.Machines = target.Fold(nameset.Intersect(machines, p.judged))
	}
	for _, m := range p.Maintenance.DescribeImminent(machines, now) {
		offer.Rests = append(offer.Rests, schedules.Rest{Machines: m.Machines, Until: time.UnixMilli(m.UntilMs)})
	}
	for _, m := range p.Maintenance.ListPeriods(machines) {
		if m.IsPlanned {
			rest := schedules.Rest{Machines: target.Fold(m.Machines), From: m.Since, Until: m.Until}
			offer.Planned = append(offer.Planned, rest)
		}
	}
	if p.hasHeardParent || !p.isFromBackup {
		passDown(&offer, p.above, peer, now)
	}

	for _, e := range p.entries {
		switch {
		case nameset.Intersect(machines, e.allowed) == nil:
			p.addWithdrawal(&offer, e, machines, now)
		case !offer.IsPartial:
			offer.Grants = append(offer.Grants, schedules.Grant{
				ID: e.ID, Lease: e.Lease, Denied: target.Fold(nameset.Intersect(machines, e.denied)),
				GuardJudged: p.isTop || findGrant(p.above, e.ID).GuardJudged,
			})
		}

		refusals := e.refusals
		if e.State == replaced && p.isLeftAlone(e) { // It runs on in place of its successor.
			refusals = p.findEntry(e.Name).refusals
		}
		offer.Stops = append(offer.Stops, listStops(e.ID, refusals, machines)...)
	}
	return offer
}

// passDown copies what the parent has taken away.
func passDown(offer *schedules.Offer, above schedules.Offer, peer pki.Identity, now time.Time) {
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

	isVoid := func(r schedules.Rest) bool { return !r.Until.After(now) || !concerns(r.Machines) }
	offer.Rests = append(offer.Rests, slices.DeleteFunc(slices.Clone(above.Rests), isVoid)...)
	offer.Planned = append(offer.Planned, slices.DeleteFunc(slices.Clone(above.Planned), isVoid)...)
}

// addWithdrawal says what becomes of the runs of a schedule that none of the machines may have.
func (p *plan) addWithdrawal(offer *schedules.Offer, e *entry, machines []string, now time.Time) {
	switch {
	case e.Halted:
		offer.Halt = append(offer.Halt, e.ID)
	case nameset.Intersect(machines, e.cloned) != nil, nameset.Intersect(machines, e.departed) != nil:
		offer.Finish = append(offer.Finish, e.ID)
	case e.State == active, e.State == lapsed, e.State == withdrawn, p.isLeftAlone(e), !e.mayBeRunning(now):
	case e.State == revoked, e.ReplacedIn == revoked:
		offer.Stops = append(offer.Stops, schedules.Stop{ID: e.ID, IsFinal: true})
	case p.hasEndedAs(e, stopped):
		offer.Cancel = append(offer.Cancel, e.ID)
	case p.hasEndedAs(e, restored):
		offer.Cancel = append(offer.Cancel, e.ID)
		offer.Stops = append(offer.Stops, schedules.Stop{ID: e.ID, Why: "the schedule was stopped by a restore"})
	default:
		offer.Finish = append(offer.Finish, e.ID)
	}
}

// listStops returns the judge's refusals for some sorted machines.
func listStops(id string, refusals []recheck.Refusal, machines []string) (stops []schedules.Stop) {
	for _, r := range refusals {
		names := nameset.Intersect(machines, r.Machines)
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
