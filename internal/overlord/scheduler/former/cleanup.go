package former

import (
	"slices"
	"time"

	"dominion/internal/overlord/cleanups"
	"dominion/internal/work/schedules"
)

// listCleanupResults converts the runs of a peer's own machines, also those of schedules that a restore has lost.
func (k *Keeper) listCleanupResults(peer string, runs []schedules.Run) (results []cleanups.Result) {
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, r := range runs {
		if r.Machine != peer && k.via[r.Machine] != peer {
			continue
		}
		result := cleanups.Result{
			Job: (&schedules.Opened{ID: r.Schedule}).JobOf(r.Slot), Machines: []string{r.Machine},
			PeerOf: func(string) string { return peer }, Code: r.Code, Output: r.Output, IsCut: r.Cut > 0, IsLate: true,
		}
		if e := k.findLocked(r.Schedule); e != nil {
			result.Plan, result.Salt = k.findPlan(e)
		}
		results = append(results, result)
	}
	return results
}

// ListRunningSteps returns the scheduled runs whose steps may have begun.
func (k *Keeper) ListRunningSteps() (out []cleanups.Running) {
	k.mu.Lock()
	defer k.mu.Unlock()

	now := time.Now()
	for _, e := range k.entries {
		open := e.Open
		if k.Parent == nil && e.State == active {
			open = slices.Concat(open, e.listUnopenedRuns(now))
			slices.SortFunc(open, func(a, b *run) int { return a.Slot.Compare(b.Slot) })
		}
		plan, _ := k.findPlan(e)
		if plan == nil {
			continue
		}

		listed := make(map[string]bool) // A machine starts no run before it has finished the last one.
		for _, r := range open {
			peers := make(map[string]string)
			for _, name := range r.awaited {
				if !listed[name] && r.Slot.Add(e.DelayOf(name)).Before(now) {
					peers[name], listed[name] = k.via[name], true
				}
			}
			out = append(out, cleanups.Running{
				Job: e.JobOf(r.Slot), Schedule: e.Name, Operator: e.Operator(), Claim: e.Claim, Peers: peers,
				HasCleanup: plan.HasCleanup(), Yields: plan.Yielding != "",
			})
		}
	}
	return out
}

// listUnopenedRuns returns the runs that may have begun although they are not open yet: one that is just due, or one
// that was due while the machines were getting the schedule.
func (e *entry) listUnopenedRuns(now time.Time) (runs []*run) {
	for _, slot := range []time.Time{e.Next(e.Cursor.Add(-confirmTime)), e.Next(e.Cursor)} {
		isKnown := slices.ContainsFunc(e.Open, func(r *run) bool { return r.Slot.Equal(slot) }) ||
			slices.ContainsFunc(e.Closed, func(s summary) bool { return s.Slot.Equal(slot) })
		if !isKnown && slot.After(e.Since) && slot.Before(now) {
			runs = append(runs, &run{Slot: slot, awaited: unfold(e.Machines)})
		}
	}
	return runs
}
