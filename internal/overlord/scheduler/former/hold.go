package former

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/internal/overlord/judge"
	"dominion/internal/text/nameset"
	"dominion/internal/work/schedules"
)

// startTime is how long a new process waits for what may outdate its store: the parent's offer, or a machine that
// proves a snapshot. It is shorter than the time for which a new agent waits for an offer.
const startTime = 10 * time.Second

// isHeldLocked reports whether the schedules are those of a backup. That lasts until the review after the hold.
func (k *Keeper) isHeldLocked() bool {
	restore := k.Storage.Restore()
	isUnreviewed := func(e *entry) bool { return e.isLive() && !e.Restore.Equal(restore.Ended) }
	return restore.Held() || k.Parent == nil && slices.ContainsFunc(k.entries, isUnreviewed)
}

// isLeftAloneLocked reports whether machines hear nothing about a version, because only the backup says that they
// must not run it. A stop and a revocation are for good, but a pause may have been lifted since.
func (k *Keeper) isLeftAloneLocked(e *entry) bool {
	if !k.grounds.isHeld || k.Parent != nil || e.State == active || e.State == revoked || e.Halted {
		return false
	}
	return k.findLocked(e.Name).State != stopped && !k.isWithdrawnInHoldLocked(e.Name)
}

// isWithdrawnInHoldLocked reports whether a schedule was stopped, paused or revoked since the hold began.
func (k *Keeper) isWithdrawnInHoldLocked(name string) bool {
	e, restore := k.findLocked(name), k.Storage.Restore()
	if e == nil || !restore.Held() {
		return false
	}
	return e.Pause != nil && !e.Pause.At.Before(restore.Since) || !e.isLive() && !e.Since.Before(restore.Since)
}

// dropRefusalsOfBackupLocked keeps, during a hold, only the refusals that have arisen in it. The others may come from
// a backup that lacks a later right.
func (k *Keeper) dropRefusalsOfBackupLocked(e *entry, machines []string) {
	var cleared []string
	if k.grounds.isHeld {
		before := unfold(e.Cleared)
		for i, r := range e.refusals {
			machines = nameset.Subtract(machines, r.Machines)
			e.refusals[i].Machines = intersect(r.Machines, before)
		}
		e.refusals = slices.DeleteFunc(e.refusals, func(r judge.Refusal) bool { return r.Machines == nil })
		cleared = slices.Concat(before, machines)
	}

	if folded := fold(cleared); folded != e.Cleared {
		e.Cleared, e.dirty = folded, true
	}
}

// reviewHeldLocked is the part of the review that goes on during a hold. A signer who was admitted after the backup is
// revoked only by name, so no revocation names the schedule.
func (k *Keeper) reviewHeldLocked(ctx context.Context) (err error) {
	for _, e := range k.entries {
		if !e.isLive() {
			continue
		}
		if _, isRevoked := k.Access.IsRevoked(e.Signer.Leaf); isRevoked {
			err = errors.Join(err, k.endLocked(ctx, e, revoked, k.Actor()))
		} else if e.work != nil && k.judge.Now().HasTimeChanged(e.work) {
			k.replanLocked()
		}
	}
	return err
}

// isJudgedAboveLocked reports whether the parent has told this process all that some machines may keep.
func (k *Keeper) isJudgedAboveLocked(machines []string) bool {
	isDismissed := k.tree.Offer.Now.IsZero()
	return k.isCurrent && (isDismissed || len(machines) > 0 && len(intersect(machines, k.judged)) == len(machines))
}

// awaitsParentLocked reports whether the parent's stored offer is not to be passed on yet.
func (k *Keeper) awaitsParentLocked() bool {
	return !k.hasHeardParent && !k.tree.Offer.Now.IsZero() && time.Since(k.Started) < startTime
}

// awaitsWitnessesLocked reports whether a machine that has yet to connect could prove that one of some schedules comes
// from a snapshot.
func (k *Keeper) awaitsWitnessesLocked(ids []string) bool {
	if known, up := k.Fleet.Count(); k.Parent != nil || up >= known || time.Since(k.Started) >= startTime {
		return false
	}
	return slices.ContainsFunc(k.entries, func(e *entry) bool {
		return e.Since.Before(k.Started) && slices.Contains(ids, e.ID)
	})
}

// listUnconfirmedLocked returns the machines that may run a schedule which the backup of a sub-overlord lacks.
func (k *Keeper) listUnconfirmedLocked() (names []string) {
	for sub, below := range k.below {
		names = append(names, intersect(unfold(k.tree.Receipts[sub].Unconfirmed), below)...)
	}
	if !k.isRecentlyRestored() {
		return names
	}

	for name, peer := range k.via {
		if _, hasAccepted := k.accepted[peer]; !hasAccepted || k.grounds.isHeld && k.accepted[peer] != k.version {
			names = append(names, name)
		}
	}
	return names
}

// isRecentlyRestored reports whether a machine may still have a lease from before a restore.
func (k *Keeper) isRecentlyRestored() bool {
	return k.Storage.Held() || time.Since(k.Storage.Restore().Ended) < schedules.LeaseLife
}

// applyPartial returns the parent's last offer without what a partial one takes away.
func applyPartial(last, partial schedules.Offer) schedules.Offer {
	next := last
	next.Now, next.Grants = partial.Now, nil
	next.Finish = unite(last.Finish, partial.Finish)
	next.Cancel = unite(last.Cancel, partial.Cancel)
	next.Halt = unite(last.Halt, partial.Halt)
	next.Stops = unite(last.Stops, partial.Stops)
	next.Used = unite(last.Used, partial.Used)

	next.Rests = slices.Clone(last.Rests)
	for _, r := range partial.Rests {
		if !hasRest(last, r) {
			next.Rests = append(next.Rests, r)
		}
	}

	forAll := partial
	forAll.Stops = slices.DeleteFunc(slices.Clone(partial.Stops), func(s schedules.Stop) bool { return s.Machines != "" })
	for _, g := range last.Grants {
		for _, s := range partial.Stops {
			if s.ID == g.ID {
				g.Denied = fold(append(unfold(g.Denied), unfold(s.Machines)...))
			}
		}
		if !forAll.Withdraws(g.ID) {
			next.Grants = append(next.Grants, g)
		}
	}
	return next
}

func hasRest(offer schedules.Offer, r schedules.Rest) bool {
	return slices.ContainsFunc(offer.Rests, func(other schedules.Rest) bool {
		return other.Machines == r.Machines && other.Until.Equal(r.Until)
	})
}

func unite[T comparable](old, more []T) []T {
	all := slices.Clone(old)
	for _, one := range more {
		if !slices.Contains(old, one) {
			all = append(all, one)
		}
	}
	return all
}
