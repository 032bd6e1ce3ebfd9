package scheduler

import (
	"time"

	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/work/schedules"
)

// listCleanupResults converts the runs of a peer's own machines, also those of schedules that a restore has lost.
func (p *plan) listCleanupResults(peer string, runs []schedules.Run) (results []cleanups.Result) {
	for _, r := range runs {
		if r.Machine != peer && p.via[r.Machine] != peer {
			continue
		}
		result := cleanups.Result{
			Job: (&schedules.Opened{ID: r.Schedule}).JobOf(r.Slot), Machines: []string{r.Machine},
			PeerOf: func(string) string { return peer }, Code: r.Code, Output: r.Output, IsCut: r.Cut > 0, IsLate: true,
		}
		if e := p.findEntry(r.Schedule); e != nil {
			result.Plan, result.Salt = e.readSteps()
		}
		results = append(results, result)
	}
	return results
}

// ListRunningSteps returns the scheduled runs whose steps may have begun.
func (k *Keeper) ListRunningSteps() (out []cleanups.Running) {
	p, now := k.plan.Load(), time.Now()
	for _, e := range p.entries {
		plan, _ := e.readSteps()
		if plan == nil {
			continue
		}

		listed := make(map[string]bool) // A machine starts no run before it has finished the last one.
		for _, r := range k.ledger.listOpenRuns(e, now) {
			peers := make(map[string]string)
			for _, name := range r.awaited {
				if !listed[name] && r.Slot.Add(e.DelayOf(name)).Before(now) {
					peers[name], listed[name] = p.via[name], true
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
