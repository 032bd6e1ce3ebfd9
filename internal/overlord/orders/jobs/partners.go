package jobs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/machine/probe"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/work/job"
	"dominion/target"
)

// findValues returns the values that each machine of the tree has for the key of --one-per. It fails if a machine may
// have one that is not known.
func (jm *Manager) findValues(request context.Context, key string) (map[string][]string, error) {
	if key == "" {
		return nil, nil
	}
	ctx, stop := context.WithCancel(jm.Life) // It has no caller, because a partner counts even if she may not see it.
	defer stop()
	defer context.AfterFunc(request, stop)()

	values, isComplete, err := jm.readValues(ctx, key) //nolint:contextcheck // See above.
	if err == nil && (!isComplete || jm.Directory.Last().Unheard.Len() > 0) {
		const text = "--one-per %s: a sub-overlord has not reported this of its machines, so partners may be " +
			"missing; see: dominion status"
		return nil, call.Errorf(call.Conflict, text, key)
	}
	return values, err
}

// readValues does the work of findValues. For labels and groups, the last records of a silent site count.
func (jm *Manager) readValues(ctx context.Context, key string) (_ map[string][]string, isComplete bool, _ error) {
	d := jm.Directory.Now()
	all := d.Names.List()
	values := make(map[string][]string)
	if fact, isFact := strings.CutPrefix(key, "facts."); isFact {
		keys := make(map[string]string)
		silent, err := jm.readFact(ctx, fact, all, keys)
		for name, value := range keys {
			values[name] = []string{value}
		}
		return values, len(silent) == 0, err
	}

	if name, isLabel := strings.CutPrefix(key, label.Prefix); isLabel {
		for machine, labels := range jm.targets.AskForLabels(ctx, all) {
			if labels[name] != "" {
				values[machine] = []string{labels[name]}
			}
		}
		return values, len(jm.Directory.Last().ListIncompleteSites(all)) == 0, nil
	}

	groups, err := jm.matchGroups(ctx, "--one-per", key, all)
	for group, found := range groups {
		for _, machine := range slices.Concat(found.Members, found.Unknown, found.Disputed) {
			if d.Names.Has(machine) {
				values[machine] = append(values[machine], group)
			}
		}
	}
	return values, len(jm.Directory.Last().ListIncompleteSites(all)) == 0, err
}

// listSets returns the folded machines of each value that one of names shares with another machine.
func listSets(names []string, values map[string][]string) (sets []string) {
	members := make(map[string][]string)
	for _, name := range names {
		for _, value := range values[name] {
			members[value] = nil
		}
	}
	for machine, own := range values {
		for _, value := range own {
			if set, isUsed := members[value]; isUsed {
				members[value] = append(set, machine)
			}
		}
	}

	for _, value := range slices.Sorted(maps.Keys(members)) {
		if set := nameset.Sort(members[value]); len(set) > 1 {
			sets = append(sets, target.Fold(set))
		}
	}
	return sets
}

// ProbeAnywhere implements job's wire.
func (r *Running) ProbeAnywhere(ctx context.Context, machines []string) map[string]probe.Report {
	routes, err := r.jm.Directory.Now().Live()
	if err != nil {
		r.jm.Log.Warn("cannot find the routes to the partners", "job", r.Run.Plan.ID.String(), "error", err)
		return nil
	}
	return r.Probe(ctx, routes.Index.Reach(r.jm.Config.Name, machines))
}

// ListInMaintenance implements job's wire.
func (r *Running) ListInMaintenance(ctx context.Context, machines []string) nameset.Set {
	sites, _ := r.jm.targets.Records.AskSites(ctx, machines) // The machines of a silent site are offline.
	now := time.Now()
	own := r.jm.Storage.Maintenance()
	covered := slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !own.Covers(m, now) })
	sites.VisitRecords(func(machine, _ string, record directory.Record) {
		for _, p := range record.Maintenance {
			if p.SinceMs <= now.UnixMilli() && now.UnixMilli() < p.UntilMs {
				covered = append(covered, machine)
			}
		}
	})
	return nameset.Of(covered...)
}

// ListHarmed implements job's wire.
func (r *Running) ListHarmed(ctx context.Context) (map[string]string, error) {
	jobs, err := r.jm.Storage.DB.ListPartnerRollouts(ctx, r.Run.Plan.Created)
	if err != nil {
		return nil, err
	}

	harmed := make(map[string]string)
	for _, id := range jobs {
		if id == r.Run.Plan.ID {
			continue
		}
		if err := r.jm.addHarmed(ctx, id, harmed); err != nil {
			return nil, err
		}
	}
	return harmed, nil
}

// addHarmed describes the machines that a rollout may have left down.
func (jm *Manager) addHarmed(ctx context.Context, id call.JobID, harmed map[string]string) error {
	ro, err := jm.Storage.Rollout(ctx, id)
	if err != nil || ro == nil || !ro.Partners.IsChange {
		return err
	}
	add := func(machines []string, harm string) {
		for _, machine := range machines {
			harmed[machine] = fmt.Sprintf("%s in job %s", harm, id)
		}
	}
	add(ro.Health.Lost, job.HarmFailed)

	outcomes, err := jm.Storage.DB.Outcomes(ctx, id)
	for _, o := range outcomes {
		if harm := job.DescribeHarm(o.Code, o.Cause, o.Status); harm != "" {
			machines, _ := target.Unfold(o.Names) // The store folded them.
			add(machines, harm)
		}
	}
	return err
}

// WithdrawBelow implements job's wire.
func (r *Running) WithdrawBelow(machines []string, why string) {
	if len(machines) == 0 {
		return
	}
	r.sending.Lock()
	r.refuseSkippedLocked(machines, why)
	r.sending.Unlock()
	r.jm.keepStops()
}

// hidePartner removes the name of a partner from a result, unless the caller may read all of the fleet.
func hidePartner(ctx context.Context, g *apipb.ResultGroup) *apipb.ResultGroup {
	if call.Cause(g.Cause) == call.Partner && !caller.ViewOf(ctx).HasAll(policy.Everything) {
		g.Detail = job.DetailPartner
	}
	return g
}
