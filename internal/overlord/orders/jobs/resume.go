package jobs

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/work/job"
	"dominion/target"
)

// IsFromParent reports whether a job, running or stored, came from the parent.
func IsFromParent(r *Running, j store.Job) bool {
	if r != nil {
		return r.Run.Plan.Part
	}
	routes, err := j.Routes()
	return err == nil && routes.Names != ""
}

// LoadOpen loads the jobs that an earlier process left open. Their machines are queried when they connect.
func (jm *Manager) LoadOpen(ctx context.Context) error {
	jm.ExpectFromParent(nil, jm.Parent != nil) // Its machines may connect before it has reached its parent.
	_, err := jm.load(ctx, func(call.JobID) bool { return true })
	return err
}

// load puts the chosen open jobs into Table, and returns them.
func (jm *Manager) load(ctx context.Context, chosen func(call.JobID) bool) (loaded []*Running, err error) {
	jobs, err := jm.Storage.DB.OpenJobs(ctx)
	if err != nil {
		return nil, err
	}
	waited, _, err := metaWaited.Get(ctx, jm.Storage.DB)
	if err != nil {
		return nil, err
	}

	for _, j := range slices.DeleteFunc(jobs, func(j store.Job) bool { return !chosen(j.ID) }) {
		r, err := jm.resume(ctx, j)
		if call.CodeOf(err) == call.Unavailable { // the database is down; the job itself is fine
			return loaded, err
		}
		if err != nil {
			jm.Log.Error("cannot resume the job", "job", j.ID.String(), "error", err)
			if err := jm.closeUnreadable(ctx, j, err); err != nil { // one bad row must not keep the overlord from starting
				jm.Log.Error("cannot close the job that could not be resumed; retrying at the next start", "job",
					j.ID.String(), "error", err)
			}
			continue
		}
		r.restoreWaited(waited)
		jm.Table.resume(ticketOf(r.Run.Plan))
		jm.Table.add(r)
		jm.held.Delete(j.ID)
		loaded = append(loaded, r)
	}
	jm.resumed.Store(true)
	return loaded, nil
}

// ResumeAll starts the jobs that LoadOpen loaded, and begins to watch for stalls.
func (jm *Manager) ResumeAll() {
	jm.shared.Stalls.Look(busyLookPause)
	jm.Background.Go(jm.watchStalls)
	jm.start(jm.Table.All())
}

func (jm *Manager) start(loaded []*Running) {
	jm.AnnounceBacklog(jm.Fleet.Sessions()...) // They have stayed connected during a hold.

	var runs []*job.Run
	for _, r := range loaded {
		runs = append(runs, r.Run)
	}
	job.ReclaimTurns(runs)

	for _, r := range loaded {
		jm.Log.Info("resuming the job", "job", r.Run.Plan.ID.String(), "method", r.Run.Plan.Order.Method, "waiting",
			len(r.Run.Waiting(call.MaxMachines)))
		r.refuseAgain()
		r.review()
		jm.Background.Go(func() { jm.carryOut(r) })
		if r.streamsSamples() && !r.Run.Plan.Part { // Nobody can read them any more. A parent cancels its own order.
			jm.Background.Go(func() { jm.Withdraw(r, jm.Config.Name) })
		}
	}
	jm.keepStops()
}

// resume rebuilds a job from the store.
func (jm *Manager) resume(ctx context.Context, j store.Job) (*Running, error) {
	req, err := j.Request()
	if err != nil {
		return nil, err
	}
	if req.Rollout, err = jm.Storage.Rollout(ctx, j.ID); err != nil {
		return nil, err
	}
	p, err := jm.Methods.NewPlan(req)
	if err != nil {
		return nil, err
	}
	r := jm.newRunning(ctx, p, nil)
	r.WatcherLeft() // nobody watches its live output
	if seen, doubt := jm.Clock.Began(); doubt {
		r.Run.ExtendExpiry(p.Order.Expiry.Sub(seen))
	}
	for g, err := range jm.Storage.DB.Results(ctx, j.ID, 0) {
		if err != nil {
			return nil, err
		}
		if g.Names, err = target.Unfold(g.Folded); err != nil {
			return nil, err
		}
		r.Run.Restore(g)
	}
	folded, err := jm.Storage.DB.Unsent(ctx, j.ID)
	if err != nil {
		return nil, err
	}
	names, err := target.Unfold(folded)
	if err != nil {
		return nil, err
	}
	r.unsent.set(names)
	r.Run.Unsent(names)
	r.Run.Resume(!j.Cancelled.IsZero())
	return r, nil
}

// closeUnreadable closes a job whose order cannot be read. Machines without a stored result count as lost. If
// even their names are unreadable, only their number is accounted for.
func (jm *Manager) closeUnreadable(ctx context.Context, j store.Job, why error) error {
	if _, redacted := j.Note.Redacted(); redacted {
		why = errors.New("audit redact has removed its arguments")
		if err := jm.withdrawRedacted(ctx, j); err != nil {
			return err
		}
	}
	missing, readable := make(map[string]bool), true
	for _, folded := range []string{j.Names, j.Unknown} {
		names, err := target.Unfold(folded)
		readable = readable && err == nil
		for _, n := range names {
			missing[n] = true
		}
	}
	counts, next := call.Counts{Targeted: j.Counts.Targeted}, 0
	for g, err := range jm.Storage.DB.Results(ctx, j.ID, 0) {
		if err != nil {
			return err
		}
		names, err := target.Unfold(g.Folded)
		readable = readable && err == nil
		for _, n := range names {
			delete(missing, n)
		}
		counts.Add(g.Status, g.Count)
		next = g.Number + 1
	}
	lost := job.Group{
		Number: next, Count: len(missing), Folded: target.Fold(slices.Collect(maps.Keys(missing))), Status: call.StatusOf(call.SessionLost), Code: call.SessionLost,
		Detail: "the overlord stopped before the result arrived; whether the call ran is not known",
		Took:   make([]time.Duration, len(missing)),
	}
	rest := counts.Targeted - counts.Done()
	if readable && rest > 0 && rest == len(missing) {
		if err := jm.Storage.KeepResults(ctx, j.ID, []job.Group{lost}, nil); err != nil {
			return err
		}
	}
	counts.Add(lost.Status, max(rest, 0))
	return jm.Storage.CloseJob(ctx, j.ID, job.End{Counts: counts, Reason: "the overlord could not go on with it: " + why.Error()})
}
