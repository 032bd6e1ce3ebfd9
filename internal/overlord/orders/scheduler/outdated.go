package scheduler

import (
	"maps"
	"slices"
	"time"

	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

// This file does for peers of version 0.3.0 what their fields allow, and names what they still lack.

func isOutdated(s *session.Session) bool { return !s.PeerHas(session.FeatureUsedSlots) }

// findOutdated returns the sorted machines whose agent, or a sub-overlord above which, is outdated.
func (p *plan) findOutdated() []string {
	names := filter(slices.Collect(maps.Keys(p.outdated)), func(name string) bool { return p.via[name] == name })
	for sub, below := range p.below {
		if !p.outdated[sub] {
			below = intersect(unfold(p.receipts[sub].Outdated), below)
		}
		names = append(names, below...)
	}
	return nameset.Sort(names)
}

// findUnprotected returns a schedule's folded machines by the protection that they lack.
func (p *plan) findUnprotected(e *entry) map[string]string {
	outdated, found := intersect(p.findOutdated(), e.allowed), make(map[string]string)
	if len(outdated) == 0 {
		return found
	}

	add := func(names []string, text string) {
		if len(names) > 0 {
			found[text+"; upgrade it"] = fold(names)
		}
	}

	add(outdated, "an agent or sub-overlord of version 0.3.0 may repeat a run after a snapshot is restored, catch "+
		"up on a skipped run, overlap with a manual run, and miss a stop after a restore")
	if plan, _ := e.readSteps(); plan != nil && plan.HasCleanup() {
		add(outdated, "with version 0.3.0, a maintenance or a freeze during a run skips the cleanup steps (always), "+
			"and a run that never finishes raises no event about them")
	}
	add(filter(outdated, func(name string) bool { return p.via[name] != name && p.outdated[p.via[name]] }),
		"a sub-overlord of version 0.3.0 neither pauses nor stops a cloned machine")
	return found
}

// adaptOffer expresses the stops in the lists that an outdated peer reads. It then skips the cleanup. A cancellation
// would allow that, but would also kill the running step.
func adaptOffer(offer *schedules.Offer) {
	for _, s := range offer.Stops {
		isOther := func(id string) bool { return id != s.ID }
		offer.Finish = filter(offer.Finish, isOther)
		if s.IsFinal {
			offer.Cancel = filter(offer.Cancel, isOther)
		}
	}
	offer.Stops = nil
}

// makeOpening returns the first offer for a new session of an outdated agent, or nil if it needs none. It
// withdraws the schedules whose last slot is used. The agent then gets them again, and their slots begin anew.
func (k *Keeper) makeOpening(p *plan, offer schedules.Offer, machine string) *schedules.Offer {
	opening := offer
	opening.Grants, opening.Finish = nil, slices.Clone(offer.Finish)
	for _, g := range offer.Grants {
		if k.ledger.owesNoRun(p, p.findEntry(g.ID), machine) {
			opening.Finish = append(opening.Finish, g.ID)
		} else {
			opening.Grants = append(opening.Grants, g)
		}
	}

	if len(opening.Grants) == len(offer.Grants) {
		return nil
	}
	return &opening
}

// owesNoRun reports whether a machine's last slot is used, and its next one leaves the time for an opening.
func (l *ledger) owesNoRun(p *plan, e *entry, machine string) bool {
	u, delay := l.findUsed(p, e.Name, machine), e.DelayOf(machine)
	u.Skipped = max(u.Skipped, l.findUsed(p, schedules.AnyName, machine).Skipped)
	if u.Slot == 0 && u.Skipped == 0 {
		return false
	}

	last := time.UnixMilli(max(u.Slot, u.Skipped-delay.Milliseconds()))
	next := e.Next(last)
	return next.IsZero() || time.Until(next) > min(next.Sub(last)/5, time.Minute)
}
