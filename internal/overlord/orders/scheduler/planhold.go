package scheduler

import (
	"slices"
	"time"

	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/text/nameset"
	"dominion/internal/work/schedules"
)

// This file has what a plan does differently after a restore.

// isLeftAlone reports whether machines hear nothing about a version, because only the backup says that they
// must not run it. A stop and a revocation are for good, but a pause may have been lifted since.
func (p *plan) isLeftAlone(e *entry) bool {
	if !p.isHeld || !p.isTop || e.State == active || e.State == revoked || e.Halted {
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
	if p.isHeld {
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
	return p.isCurrent && (isDismissed || len(machines) > 0 && len(nameset.Intersect(machines, p.judged)) == len(machines))
}

// isRecentlyRestored reports whether a machine may still have a lease from before a restore.
func (p *plan) isRecentlyRestored(now time.Time) bool {
	return p.Restore.Held() || now.Sub(p.Restore.Ended) < schedules.LeaseLife
}

func (p *plan) isInquiring(now time.Time) bool { return p.isTop && p.isRecentlyRestored(now) }
