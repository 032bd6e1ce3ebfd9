package former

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

// noteVersionLocked remembers whether a peer is outdated, also for the time when it is offline.
func (k *Keeper) noteVersionLocked(s *session.Session) {
	name := s.Peer().Name
	if k.outdated[name] == isOutdated(s) {
		return
	}

	delete(k.outdated, name)
	if isOutdated(s) {
		k.outdated[name] = true
	}
	k.treeDirty, k.toldVersion = true, -1
}

// findOutdatedLocked returns the sorted machines whose agent, or a sub-overlord above which, is outdated.
func (k *Keeper) findOutdatedLocked() []string {
	names := filter(slices.Collect(maps.Keys(k.outdated)), func(name string) bool { return k.via[name] == name })
	for sub, below := range k.below {
		if !k.outdated[sub] {
			below = intersect(unfold(k.tree.Receipts[sub].Outdated), below)
		}
		names = append(names, below...)
	}
	return nameset.Sort(names)
}

// findUnprotectedLocked returns a schedule's folded machines by the protection that they lack.
func (k *Keeper) findUnprotectedLocked(e *entry) map[string]string {
	outdated, found := intersect(k.findOutdatedLocked(), e.allowed), make(map[string]string)
	if len(outdated) == 0 {
		return found
	}

	add := func(names []string, text string) {
		if len(names) > 0 {
			found[text+"; upgrade it"] = fold(names)
		}
	}

	add(outdated, "an agent or sub-overlord of version 0.3.0 may repeat a run after a snapshot, make up for a skipped "+
		"one, overlap with schedule run, and miss a stop after a restore")
	if plan, _ := k.findPlan(e); plan != nil && plan.HasCleanup() {
		add(outdated, "with version 0.3.0, a maintenance or a freeze during a run skips the always steps, "+
			"and a run that never finishes opens no event for them")
	}
	add(filter(outdated, func(name string) bool { return k.via[name] != name && k.outdated[k.via[name]] }),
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

// makeOpeningLocked returns the first offer for a new session of an outdated agent, or nil if it needs none. It
// withdraws the schedules whose last slot is used. The agent then gets them again, and their slots begin anew.
func (k *Keeper) makeOpeningLocked(offer schedules.Offer, machine string) *schedules.Offer {
	opening := offer
	opening.Grants, opening.Finish = nil, slices.Clone(offer.Finish)
	for _, g := range offer.Grants {
		if k.owesNoRunLocked(k.findLocked(g.ID), machine) {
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

// owesNoRunLocked reports whether a machine's last slot is used, and its next one leaves the time for an opening.
func (k *Keeper) owesNoRunLocked(e *entry, machine string) bool {
	u, delay := k.findUsedLocked(e.Name, machine), e.DelayOf(machine)
	u.Skipped = max(u.Skipped, k.findUsedLocked(schedules.AnyName, machine).Skipped)
	if u.Slot == 0 && u.Skipped == 0 {
		return false
	}

	last := time.UnixMilli(max(u.Slot, u.Skipped-delay.Milliseconds()))
	next := e.Next(last)
	return next.IsZero() || time.Until(next) > min(next.Sub(last)/5, time.Minute)
}
