package jobs

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/stream"
	"dominion/target"
)

// A job gives up on a machine that stays away, but the command there runs on. Only a cancellation ends it, even
// after the job is closed.

// RefuseUnstarted ends the calls that have not started, because the parent has given up on the job.
func (r *Running) RefuseUnstarted(parent string) {
	why := call.Errorf(call.Denied, "overlord/%s has abandoned the order", parent)
	machines := r.Run.Plan.Machines()
	if p := r.Run.Plan; p.Steps != nil && !p.Order.Early(time.Now()) { // A refusal would end a list in its middle.
		machines = slices.DeleteFunc(slices.Clone(machines), func(m string) bool {
			return r.Run.Awaits(m) && !r.unsent.has(r.Run.NextHop(m))
		})
	}
	r.refuse(recheck.Refusal{Machines: machines, Why: why})
	r.jm.keepStops()
}

// findGivenUp returns a job, and the machines that it gave up on and that have no late result. A stream has none,
// because it ends with its connection.
func (jm *Manager) findGivenUp(ctx context.Context, id call.JobID) (j store.Job, machines []string, err error) {
	givenUp, late, err := jm.Storage.DB.Unheard(ctx, id)
	if errors.Is(err, store.ErrNotFound) {
		return j, nil, nil
	}
	if err != nil || givenUp == "" {
		return j, nil, err
	}
	if j, err = jm.Storage.DB.Job(ctx, id); err != nil || stream.Opens(j.Method) {
		return j, nil, err
	}
	missing, _ := target.Unfold(givenUp) // The store folded both.
	have, _ := target.Unfold(late)
	slices.Sort(missing)
	slices.Sort(have)
	return j, storage.Without(missing, have), nil
}

// listGivenUp returns the ids of an operator's closed jobs whose commands may still run.
func (jm *Manager) listGivenUp(ctx context.Context, operator string) (ids []string, err error) {
	closed, err := jm.Storage.DB.GivenUpJobs(ctx, operator, time.Now().Add(-call.Tolerance))
	for _, j := range closed {
		_, machines, err := jm.findGivenUp(ctx, j.ID)
		if err != nil {
			return nil, err
		}
		if len(machines) > 0 {
			ids = append(ids, j.ID.String())
		}
	}
	return ids, err
}

// tellGivenUp tells machines that a job gave up on to end its call, now or when they connect.
func (jm *Manager) tellGivenUp(j store.Job, machines []string) error {
	o, err := call.ParseOrder(j.Order)
	if err != nil {
		return err
	}
	ways, err := j.Routes()
	if err != nil {
		return err
	}
	holders, branches := make(map[string]string), ways.Reach.GetBelow()
	for _, m := range machines {
		holders[m] = m
		if i := slices.IndexFunc(branches, func(b *fleetpb.Branch) bool { return leadsTo(b, m) }); i >= 0 &&
			!target.Contains(ways.Reach.GetMachines(), m) {
			holders[m] = branches[i].Name
		}
	}
	w := &recheck.Work{Kind: kindOf(o, false, j.Wait), Operator: j.Operator}
	cancelled := recheck.Refusal{Machines: machines, Why: recheck.ErrCancelled}
	news := jm.stops.add(newStopHead(j.ID, o, j.Timeout, w, IsFromParent(nil, j)), cancelled, holders)
	if jm.Table.job(j.ID) == nil && !j.Closed.IsZero() {
		jm.stops.markClosed(j.ID)
	}
	// A machine that announces the job at this moment may have added the stop first, so it is not among the news.
	jm.tell(jm.stops.unconfirmed(func(st *stop, _ string) bool { return st == news.stop })...)
	return nil
}

// stopGivenUp tells the machines that a cancelled open job has given up on, and returns them.
//
//nolint:contextcheck,nolintlint // A cancellation must go on when its caller has left.
func (r *Running) stopGivenUp() []string {
	ctx, stop := context.WithTimeout(r.jm.Life, storeTime)
	defer stop()
	j, machines, err := r.jm.findGivenUp(ctx, r.Run.Plan.ID)
	if len(machines) > 0 {
		err = r.jm.tellGivenUp(j, machines)
	}
	if err != nil {
		r.jm.Log.Warn("cannot notify unreachable machines of a cancellation", "job", r.Run.Plan.ID.String(), "error",
			err)
		return nil
	}
	return machines
}

// cancelClosed stops a closed job on the machines that it gave up on, and returns them. If there are none, the error
// has the code NotFound.
func (jm *Manager) cancelClosed(ctx context.Context, id call.JobID) ([]string, error) {
	none := call.Errorf(call.NotFound, "no job %s is running", id)
	j, machines, err := jm.findGivenUp(ctx, id)
	if err != nil {
		return nil, err
	} else if len(machines) == 0 {
		return jm.cancelLost(ctx, id, none)
	}
	by, err := jm.admitCanceller(ctx, id, j.Operator)
	if err != nil {
		return nil, err
	}
	jm.collectBelow(ctx, j) // The calls may have ended long ago.
	if j, machines, err = jm.findGivenUp(ctx, id); err != nil {
		return nil, err
	} else if len(machines) == 0 {
		return nil, none
	}
	return machines, jm.stopClosed(ctx, by, j, machines)
}

// withdrawClosed is cancelClosed on behalf of the parent. It returns no error if there is nothing to stop.
func (jm *Manager) withdrawClosed(ctx context.Context, order call.JobID, parent string) ([]string, error) {
	j, machines, err := jm.findGivenUp(ctx, order)
	if len(machines) == 0 || j.Closed.IsZero() || !IsFromParent(nil, j) {
		return nil, err
	}
	if !j.Cancelled.IsZero() { // The parent repeats itself until all have confirmed.
		return machines, jm.tellGivenUp(j, machines)
	}
	by := caller.Caller{Identity: pki.Identity{Role: pki.Overlord, Name: parent}}
	return machines, jm.stopClosed(ctx, by, j, machines)
}

// stopClosed stores the cancellation of a closed job, and tells the machines even if that fails.
func (jm *Manager) stopClosed(ctx context.Context, by caller.Caller, j store.Job, machines []string) error {
	note := jm.Storage.NewStopNote(unstoredstops.JobCancel, by.Actor(), j.ID.String())
	awaitStored := jm.Storage.RetryStop(note, func(ctx context.Context) error {
		return jm.Storage.CancelClosedJob(ctx, by, j.ID)
	})
	if err := jm.tellGivenUp(j, machines); err != nil {
		return err
	}
	return awaitStored(ctx)
}
