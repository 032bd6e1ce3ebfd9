package jobs

import (
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// storeTime limits the search for the machines that a cancelled job gave up on.
const storeTime = 5 * time.Second

// headStart lets a store that works record a cancellation before the results that it explains.
const headStart = 300 * time.Millisecond

// Cancel implements FleetServiceHandler.
func (jm *Manager) Cancel(ctx context.Context, r *apipb.CancelRequest) (*apipb.CancelResponse, error) {
	id, err := call.ParseJobID(r.Job)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	var running, skipped []string
	run, loaded, err := jm.findToStop(ctx, id)
	if err == nil {
		var c caller.Caller
		if c, err = jm.admitCanceller(ctx, id, run.Run.Plan.Operator); err == nil {
			running, skipped, err = run.cancel(c)
		}
	} else if call.CodeOf(err) == call.NotFound {
		loaded = true
		running, err = jm.cancelClosed(ctx, id)
	}
	if err != nil {
		return nil, err
	}
	unreached := jm.awaitStops(ctx, confirmTime, func(st *stop, _ string) bool { return st.Job == id.String() })
	return &apipb.CancelResponse{
		Running: target.Fold(running), Skipped: target.Fold(skipped), Unreached: jm.describe(unreached),
		StaysOpen: !loaded,
	}, nil
}

// admitCanceller returns the caller if it gave the order, or may cancel the jobs of others.
func (jm *Manager) admitCanceller(ctx context.Context, id call.JobID, operator string) (caller.Caller, error) {
	if c := caller.From(ctx); c.Name == operator {
		return c, nil
	}
	return jm.access.Admit(ctx, policy.JobCancel, id.String())
}

// findToStop returns an open job. While the overlord has not loaded its jobs, it builds one that does not run, so
// that the job can be stopped nevertheless.
func (jm *Manager) findToStop(ctx context.Context, id call.JobID) (r *Running, loaded bool, err error) {
	if r := jm.Table.job(id); r != nil {
		return r, true, nil
	}
	if !jm.resumed.Load() {
		j, isKnown, err := storage.Found(jm.Storage.DB.Job(ctx, id))
		if err != nil {
			return nil, false, err
		}
		if isKnown && j.Closed.IsZero() {
			if r, err = jm.resume(ctx, j); err == nil {
				r.copied.End()
			}
			return r, false, err
		}
	}
	return nil, false, call.Errorf(call.NotFound, "no job %s is running", id)
}

// outlineOpen returns from memory what a stop needs to know of an open job, or of all if id is empty.
func (jm *Manager) outlineOpen(ctx context.Context, id string) (out []*apipb.Job) {
	for _, r := range jm.Table.All() {
		p := r.Run.Plan
		if id != "" && id != p.ID.String() || await.Closed(r.Run.Closed()) {
			continue
		}
		if jm.isHidden(ctx, store.Job{Operator: p.Operator, Names: p.FoldedMachines(), Created: p.Created}) {
			continue
		}

		j := &apipb.Job{Job: p.ID.String(), Method: p.Order.Method, StartsMs: apipb.Millis(r.work.Starts)}
		if r.Run.Cancelled() {
			j.CancelledMs = time.Now().UnixMilli() // Only the store knows when.
		}
		out = append(out, j)
	}
	return out
}

// cancel stops the job and stores that. If the store fails, it still stops the job, and says so in the error. For a
// closed job the error has the code NotFound.
//
//nolint:contextcheck,nolintlint // A stop must be stored even if the request that caused it ends.
func (r *Running) cancel(by caller.Caller) (running, skipped []string, err error) {
	id := r.Run.Plan.ID
	note := r.jm.Storage.NewStopNote(unstoredstops.JobCancel, by.Actor(), id.String())
	awaitStored := r.jm.Storage.RetryStop(note, func(ctx context.Context) error {
		err := r.jm.Storage.CancelJob(ctx, by, id)
		if call.CodeOf(err) == call.NotFound && r.Run.Cancelled() { // The job's last results were stored first.
			return r.jm.Storage.CancelClosedJob(ctx, by, id)
		}
		return err
	})

	early, stop := context.WithTimeout(r.jm.Life, headStart)
	defer stop()
	err = awaitStored(early)
	if call.CodeOf(err) == call.NotFound {
		return nil, nil, err
	}

	again := r.Run.Cancelled()
	isHeld := r.jm.cancelHeld(id, again && r.Run.Plan.Steps != nil)
	running, skipped = r.Run.Cancel()
	if err != nil && r.Run.Plan.Rollout != nil {
		r.barLaterStages(skipped)
	}
	if isHeld {
		running, skipped = slices.Sorted(slices.Values(slices.Concat(running, skipped))), nil
	}
	if r.review(); again && r.Run.Plan.Steps != nil {
		r.refuse(recheck.Refusal{Machines: r.work.Machines, Why: recheck.ErrHalted})
	}
	if err = awaitStored(r.jm.Life); err == nil {
		running = slices.Concat(running, r.stopGivenUp())
		slices.Sort(running)
		running = slices.Compact(running)
	} else if list := r.Run.Plan.Steps; list != nil && list.HasCleanup() {
		err = warnOfCleanup(err, again)
	}
	return running, skipped, err
}

// warnOfCleanup adds to the error of an unstored cancellation, since people repeat a command that has failed.
func warnOfCleanup(err error, isSecond bool) error {
	warning := "the cleanup steps (always) still run, but cancelling the job again on this host would stop them"
	if isSecond {
		warning = "NO CLEANUP: a second cancellation also stops the cleanup steps (always)"
	}
	return call.Errorf(call.CodeOf(err), "%s; %s", call.DetailOf(err), warning)
}

// Withdraw cancels a job on behalf of an overlord, regardless of that overlord's session.
func (jm *Manager) Withdraw(r *Running, overlord string) {
	r.steering.Lock() // The parent has several ways to say it, and the audit log needs one record.
	defer r.steering.Unlock()
	if r.Run.Cancelled() {
		return
	}
	_, _, err := r.cancel(caller.Caller{Identity: pki.Identity{Role: pki.Overlord, Name: overlord}})
	if err != nil && call.CodeOf(err) != call.NotFound {
		jm.Log.Error("the cancellation of the job could not be stored yet", "job", r.Run.Plan.ID.String(), "error", err)
	}
}

// OpenOf returns the sorted ids of an operator's open jobs, even while the overlord has not loaded them. With
// givenUp it adds the closed jobs whose commands may still run.
func (jm *Manager) OpenOf(ctx context.Context, operator string, givenUp bool) (ids []string, err error) {
	if givenUp {
		if ids, err = jm.listGivenUp(ctx, operator); err != nil {
			return nil, err
		}
	}
	open, err := jm.Storage.DB.OpenJobs(ctx)
	for _, j := range open {
		if j.Operator == operator {
			ids = append(ids, j.ID.String())
		}
	}
	slices.Sort(ids)
	return ids, err
}

// NeedsPeer reports whether a machine that has no result yet is that peer, or lies behind it.
func (r *Running) NeedsPeer(name string) bool {
	behind := func(m string) bool { return r.Run.NextHop(m) == name }
	return r.Run.Pending(name) || r.Run.Routes.HasHop(name) &&
		slices.ContainsFunc(r.Run.Waiting(call.MaxMachines), behind)
}
