package jobs

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/work/callargs"
	"dominion/internal/work/job"
	"dominion/internal/work/setting"
	"dominion/internal/work/steps"
	"dominion/target"
)

// An older order does not undo a newer one. Each overlord on its way compares it with the jobs that it has, and the
// machine's own has them all. A call that a machine already has keeps its place in that machine's queue.

// SkipSuperseded implements job's wire.
func (r *Running) SkipSuperseded(ctx context.Context, machines []string) error {
	p := r.Run.Plan
	if len(p.Settings) == 0 {
		return nil
	}
	newerJobs, err := r.jm.Storage.DB.ListSettings(ctx, time.UnixMicro(p.DueUs), time.Now())
	if err != nil || len(newerJobs) == 0 {
		return err
	}

	machines = nameset.Sort(slices.Clone(machines))
	signer := ""
	manifests := make(map[string]*blob.Manifest)
	older := setting.NewOlder(p.Settings, func(put *callargs.PutIn) *blob.Manifest {
		if manifests[put.Manifest] == nil {
			manifests[put.Manifest] = r.jm.files.FindManifest(ctx, p, put, signer)
		}
		return manifests[put.Manifest]
	})

	for _, newer := range newerJobs {
		signer = newer.Operator
		if !older.MayUndo(newer.Settings) {
			continue
		}
		changed, err := r.listUndone(ctx, older, newer, machines)
		if err != nil {
			return err
		}
		const text = "it would undo the newer job %s of %s; a rerun carries it out all the same"
		r.skip(changed, fmt.Sprintf(text, newer.Job, newer.Operator))
	}
	return nil
}

// skip ends the planned calls of some machines. The order still names them, so their sub-overlords get a refusal.
func (r *Running) skip(machines []string, why string) {
	r.sending.Lock()
	defer r.sending.Unlock()
	r.Run.Skip(machines, call.Result{Code: call.Stopped, Cause: call.Superseded, Detail: why})
	r.refuseSkippedLocked(machines, why)
}

// refuseSkippedLocked needs r.sending.
func (r *Running) refuseSkippedLocked(machines []string, why string) {
	below := slices.DeleteFunc(machines, func(m string) bool { return r.Run.NextHop(m) == m })
	if len(below) > 0 {
		refusal := recheck.Refusal{Machines: nameset.Sort(below), Why: call.Errorf(call.Denied, "%s", why)}
		r.jm.stops.add(r.newStop(), refusal, nil)
	}
}

// listUndone returns those of some machines on which an order would undo what a newer job has set, or may have set.
func (r *Running) listUndone(
	ctx context.Context, older *setting.Older, newer store.JobSettings, machines []string,
) (undone []string, _ error) {
	var underWay []string // It is read before the store, so that a result cannot slip between the two.
	if open := r.jm.Table.job(newer.Job); open != nil && !r.jm.isAwaitedByMachines(r.Run.Plan) {
		underWay = slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !open.Run.HasReached(m) })
	}

	isUndone := make(map[string]bool) // The key is the steps that have run.
	for g, err := range r.jm.Storage.DB.Results(ctx, newer.Job, 0) {
		if err != nil {
			return nil, err
		}
		names, _ := target.Unfold(g.Folded) // The store folded them.
		names = nameset.Sort(names)
		underWay = nameset.Subtract(underWay, names)

		done, key := selectDone(newer.Settings, g)
		if _, isKnown := isUndone[key]; !isKnown {
			isUndone[key] = older.Undoes(done)
		}
		if isUndone[key] {
			undone = append(undone, nameset.Subtract(names, nameset.Subtract(names, machines))...)
		}
	}

	if len(underWay) > 0 && older.Undoes(newer.Settings) {
		undone = append(undone, underWay...)
	}
	return undone, nil
}

// selectDone returns the settings that the machines of a group have made, or may have made, and their steps as text.
func selectDone(all []setting.Setting, g job.Group) (done []setting.Setting, key string) {
	outcomes := steps.ParseResult(g.Output).Steps
	ran := g.Result().Ran()
	for _, s := range all {
		isDone := ran == call.RanWell || ran == call.RanUnknown
		if s.Step < len(outcomes) {
			o := outcomes[s.Step]
			isDone = !o.Earlier && (o.Status == steps.OK || o.Status == steps.Unknown)
		}
		if isDone {
			done = append(done, s)
			key += fmt.Sprint(s.Step, ",")
		}
	}
	return done, key
}
