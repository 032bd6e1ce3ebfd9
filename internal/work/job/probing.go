package job

import (
	"context"
	"maps"
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/internal/machine/probe"
	"dominion/internal/sys/await"
	"dominion/target"
)

const (
	// silenceTime is how long a machine that has run a rollout's order may stay silent when it is probed. An agent
	// needs that long to notice that its connection is dead.
	silenceTime = 45 * time.Second

	probeEvery = 2 * time.Second // This is the pause before a machine is probed again.
)

// A prober asks machines whether they are well.
type prober interface {
	// Probe makes one attempt, of a few seconds, to get the reports of the machines of a branch.
	Probe(ctx context.Context, reach *fleetpb.Branch) map[string]probe.Report
}

// probeMachines probes each machine until its report is complete, or it has had patience. After a restart or a stall of
// its overlord, it also gets the time to return. The reports mean nothing if ctx has ended.
func (r *Run) probeMachines(
	ctx context.Context, p prober, machines []string, patience time.Duration,
) map[string]probe.Report {
	attempt := func(left []string) map[string]probe.Report { return p.Probe(ctx, r.Plan.findReach(left)) }
	return r.repeatProbes(ctx, attempt, machines, patience)
}

// repeatProbes is probeMachines with a function that makes one attempt on some sorted machines.
func (r *Run) repeatProbes(
	ctx context.Context, attempt func([]string) map[string]probe.Report, machines []string, patience time.Duration,
) map[string]probe.Report {
	reports := make(map[string]probe.Report, len(machines))
	health := r.readHealth()
	began := time.Now()
	for left := slices.Sorted(slices.Values(machines)); len(left) > 0; {
		asked := time.Now()
		maps.Copy(reports, attempt(left))

		end := later(r.postpone(began.Add(patience)), r.findOwnGraceEnd())
		left = slices.DeleteFunc(left, func(machine string) bool {
			last := reports[machine]
			return last.IsSettled(health.findBefore(machine)) ||
				!hasTimeLeft(last, asked.Sub(began), end.Sub(began), time.Since(r.Plan.Created))
		})
		if len(left) > 0 && await.Sleep(ctx, probeEvery) != nil {
			break
		}
	}
	return reports
}

// hasTimeLeft reports whether a machine may be probed again. Its last attempt began when probing had gone on for waited.
func hasTimeLeft(last probe.Report, waited, patience, jobAge time.Duration) bool {
	hasSiteRestarted := last.SiteUptime > 0 && last.SiteUptime < min(jobAge, returnTime)
	if hasSiteRestarted {
		patience += returnTime
	}
	return waited < patience
}

// findReach returns the routes to some of the plan's machines, which are sorted.
func (p *Plan) findReach(machines []string) *fleetpb.Branch {
	if p.Reach == nil {
		return &fleetpb.Branch{Machines: target.Fold(machines)}
	}
	return p.filterBranch(p.Reach, machines)
}

// untilCancelled returns a context that also ends when the job is cancelled.
func (r *Run) untilCancelled(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := context.WithCancel(ctx)
	go func() { // It ends with the context.
		select {
		case <-r.cancelled:
			stop()
		case <-ctx.Done():
		}
	}()
	return ctx, stop
}
