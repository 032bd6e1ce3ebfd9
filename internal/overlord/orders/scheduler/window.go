package scheduler

import (
	"fmt"
	"time"

	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/roster"
)

// closedWindow has the machines on which a time window of the roster allows none of a schedule's coming runs. It is only
// reported. The machines keep the schedule, and check each run themselves.
type closedWindow struct {
	machines []string
	why      string

	work  *recheck.Work // The answer is for this plan,
	until time.Time     // and stands until then.
}

func (k *Keeper) findClosedWindow(e *entry) closedWindow {
	v, now := k.Access.Roster.Load(), time.Now()
	if v == nil || !v.Policy.ReadsTime() || e.State != active || e.Next(now).IsZero() {
		return closedWindow{}
	}
	if last := e.window.Load(); last != nil && last.work == e.work && now.Before(last.until) {
		return *last
	}

	pending := e.describePending(now)
	found := closedWindow{machines: unfold(e.Machines), work: e.work, until: now.Add(time.Hour)}
	k.judge.TryStarts(pending, func(at time.Time, try func(*roster.Roster) *roster.Verdict) bool {
		verdict := try(v.Roster)
		denied := filter(found.machines, func(name string) bool { return nameset.Contains(verdict.Denied, name) })
		if len(denied) < len(found.machines) && at.Before(found.until) { // That run may be the last that is allowed.
			found.until = at
		}
		found.machines = denied
		found.why = fmt.Sprintf("%sno future run is allowed: %s; to fix it, a keeper runs: dominion roster edit",
			errtext.StoppedByRoster, verdict.Why)
		return len(denied) > 0
	})
	e.window.Store(&found)
	return found
}
