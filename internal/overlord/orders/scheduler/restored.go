package scheduler

import (
	"context"
	"slices"
	"time"

	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/work/schedules"
)

// This file has what the scheduler does differently after a restore.

// hasBackupSchedules reports whether the schedules are a backup's. That lasts until the review after the hold.
func (p *plan) hasBackupSchedules() bool {
	isUnreviewed := func(e *entry) bool { return e.isLive() && !e.Restore.Equal(p.Restore.Ended) }
	return p.Restore.Held() || p.isTop && slices.ContainsFunc(p.entries, isUnreviewed)
}

// isLeftAlone reports whether machines hear nothing about a version, because only the backup says that they
// must not run it. A stop and a revocation are for good, but a pause may have been lifted since.
func (p *plan) isLeftAlone(e *entry) bool {
	if !p.isFromBackup || !p.isTop || e.State == active || e.State == revoked || e.Halted {
		return false
	}
	return p.findEntry(e.Name).State != stopped && !p.isWithdrawnInHold(e.Name)
}

// isWithdrawnInHold reports whether a schedule was stopped, paused or revoked since the hold began.
func (p *plan) isWithdrawnInHold(name string) bool {
	e, restore := p.findEntry(name), p.Restore
	if e == nil || !restore.Held() {
		return false
	}
	return e.Pause != nil && !e.Pause.At.Before(restore.Since) || !e.isLive() && !e.Since.Before(restore.Since)
}

// dropRefusalsOfBackup keeps, during a hold, only the refusals that have arisen in it. The others may come from
// a backup that lacks a later right.
func (p *plan) dropRefusalsOfBackup(e *entry, machines []string) {
	var cleared []string
	if p.isFromBackup {
		before := unfold(e.Cleared)
		for i, r := range e.refusals {
			machines = nameset.Subtract(machines, r.Machines)
			e.refusals[i].Machines = nameset.Intersect(r.Machines, before)
		}
		e.refusals = slices.DeleteFunc(e.refusals, func(r recheck.Refusal) bool { return r.Machines == nil })
		cleared = slices.Concat(before, machines)
	}
	e.Cleared = fold(cleared)
}

// isJudgedAbove reports whether the parent has told this process all that some machines may keep.
func (p *plan) isJudgedAbove(machines []string) bool {
	isDismissed := p.above.Now.IsZero()
	areAllJudged := len(machines) > 0 && len(nameset.Intersect(machines, p.judged)) == len(machines)
	return p.isCurrent && (isDismissed || areAllJudged)
}

// isRecentlyRestored reports whether a machine may still have a lease from before a restore.
func (p *plan) isRecentlyRestored(now time.Time) bool {
	return p.Restore.IsRecent(now, schedules.LeaseLife)
}

func (p *plan) isInquiring(now time.Time) bool { return p.isTop && p.isRecentlyRestored(now) }

// readOfferedPlan is readPlan for one session. A new plan for each receipt would cost the square of the fleet, so it
// makes one only for a hold, which this session's HELLO may have begun.
func (k *Keeper) readOfferedPlan() *plan {
	if p := k.plan.Load(); p.Restore.Held() == k.Storage.Held() {
		return p
	}
	return k.readPlan()
}

// placeReturned gives a returned version its state. old was the newest version of its name, and may be nil.
func (d *draft) placeReturned(e, old *entry, isRevoked bool) {
	e.Halted = isRevoked && slices.ContainsFunc(d.entries, func(other *entry) bool {
		return other.Halted && other.Signer.Identity == e.Signer.Identity
	})
	isNewest := d.findEntry(e.Name) == e
	// The lease is from before the restore, so a later decision about the name is meant for this version too.
	if old != nil && old.Pause != nil && old.Pause.At.After(e.lease.From) {
		e.Pause = old.Pause
	}
	if old != nil && old.Redacted {
		e.redactLines()
	}

	switch {
	case !isNewest:
		e.IsOverlooked = true
		e.moveTo(replaced)
	case old != nil && old.State == stopped && old.Since.After(e.lease.From):
		e.moveTo(stopped)
	case isRevoked:
		e.moveTo(revoked)
	case !d.Storage.Held():
		e.moveTo(restored)
	case e.Pause != nil:
		e.moveTo(paused)
	} // Otherwise it stays active until the hold ends, as those of the backup do.

	if isNewest && old != nil {
		old.moveTo(replaced)
	}
}

// mayReview is false during a hold. The schedules are the backup's, so machines keep their own until root has decided.
func (k *Keeper) mayReview() bool { return !k.Storage.Held() }

// checkTakesNews refuses a new or resumed schedule, and the results of runs, during a hold.
func (k *Keeper) checkTakesNews() error { return k.Storage.CheckNotHeld() }

// withAuditAccess lets a write pass during a hold, when the audit log may take no ordinary record.
func (k *Keeper) withAuditAccess(ctx context.Context) context.Context {
	if k.Storage.Held() {
		return store.Urgent(ctx)
	}
	return ctx
}

// findLastOffer returns the offer that the parent's next one follows. Of a backup's offer, nothing may take away.
func (d *draft) findLastOffer(next schedules.Offer) schedules.Offer {
	if next.IsPartial && d.Storage.Held() && !d.hasHeardParent {
		return schedules.Offer{Grants: d.above.Grants, Machines: d.above.Machines}
	}
	return d.above
}

// StopRestored follows the end of the hold. It stops the schedules from before, waits for the machines, and returns
// those that have not confirmed.
func (k *Keeper) StopRestored(ctx context.Context) (mayRun []string) {
	_ = k.Tend(ctx) // The stop is in force even if it is not stored, and the task repeats the write.
	for _, e := range k.awaitPeers(ctx, confirmTime).entries {
		if e.State == restored {
			mayRun = append(mayRun, unfold(e.MayRun)...)
		}
	}
	return nameset.Sort(mayRun)
}
