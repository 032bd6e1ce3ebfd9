package jobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"iter"
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/store"
	"dominion/internal/sys/retry"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
	"dominion/internal/work/steps"
	"dominion/target"
)

const (
	lateTime  = time.Hour       // how long collectLate polls a machine in one session
	lateBelow = 6 * time.Second // timeout for sub-overlords to send their late results
)

// jobKeeper stores a job's results, and notes expected restarts and machines that the job gave up on.
type jobKeeper struct {
	*storage.Storage
	r *Running
}

// KeepResults implements job's keeper.
func (k jobKeeper) KeepResults(ctx context.Context, id call.JobID, groups []job.Group, end *job.End) error {
	var succeeded []string
	for _, g := range groups {
		if g.Code == call.OK {
			k.r.jm.Fleet.ExpectRestart(k.r.Run.Plan, g)
			succeeded = append(succeeded, g.Names...)
		}
		if g.Code == call.Cancelled || g.Code == call.Denied || g.Code == call.Revoked || k.r.Run.Cancelled() {
			ctx = store.Urgent(ctx) // A stopped job closes on a full disk too.
		}
		if !g.Code.Unheard() {
			k.r.jm.stops.confirm(id, g.Names...)
			continue
		}
		if k.r.unheard == nil {
			k.r.unheard = make(map[string]bool)
		}
		for _, name := range g.Names {
			k.r.unheard[name] = true
		}
	}
	if succeeded != nil {
		k.r.jm.AllParts.NoteSuccess(ctx, k.r.Run.Plan, succeeded)
	}
	if err := k.r.noteCleanups(ctx, groups); err != nil {
		return err
	}
	return k.Storage.KeepResults(ctx, id, groups, end)
}

// CloseJob implements job's keeper.
func (k jobKeeper) CloseJob(ctx context.Context, id call.JobID, end job.End) error {
	if k.r.Run.Cancelled() {
		ctx = store.Urgent(ctx)
	}
	return k.Storage.CloseJob(ctx, id, end)
}

type lateKey struct {
	session *session.Session
	job     call.JobID
}

// collectLate polls a machine that a job gave up on until it has a result. The query also tells the
// machine if the job was cancelled.
func (jm *Manager) collectLate(s *session.Session, id, order call.JobID) {
	if _, already := jm.collecting.LoadOrStore(lateKey{s, id}, true); already {
		return
	}
	jm.Background.Go(func() {
		defer jm.collecting.Delete(lateKey{s, id})
		ctx, stop := context.WithTimeout(jm.Life, lateTime)
		defer stop()
		told := session.JobResult{State: session.JobRunning}
		j, err := jm.Storage.DB.Job(ctx, id)
		args := session.JobArgs{Job: order.String(), Cancel: !j.Cancelled.IsZero()}
		backoff := retry.Backoff{First: time.Second, Most: job.AskEvery}
		for err == nil && told.State == session.JobRunning {
			err = s.Ask(ctx, session.MethodJob, args, &told)
			if err == nil && told.State == session.JobRunning {
				err = backoff.Wait(ctx)
			}
		}
		if err == nil && told.State == session.JobFinished {
			if err = jm.keepLate(ctx, id, s.Peer().Name, told); err == nil {
				s.Acknowledge(order)
			}
		}
		if err != nil {
			jm.Log.Debug("cannot fetch a late result from the machine", "machine", s.Peer().Name, "job",
				id.String(), "error", err)
		}
	})
}

func (jm *Manager) keepLate(ctx context.Context, id call.JobID, machine string, told session.JobResult) error {
	r := call.Result{Machine: machine, Code: call.Code(told.Code), Detail: truncate.Bytes(mask.Text(told.Detail), session.MaxDetail), Output: told.Output, Took: job.Micros(told.TookUs)}
	if n := len(r.Output); n > maxResult || 2*int64(n) > jm.spareForOutputs() {
		r.Output = steps.Abridge(r.Output)
		r.Cut = uint64(n - len(r.Output))
	}
	r, err := jm.explainTimeout(ctx, id, job.FromMachine(r))
	if err != nil {
		return err
	}
	if err := jm.Cleanups.NoteResults(ctx, newLateCleanup(id, machine, told)); err != nil {
		return err
	}
	jm.stops.confirm(id, machine)
	sent := sha256.Sum256(told.Output)
	return jm.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.AddLate(ctx, id, r, sent) })
}

// explainTimeout names the job's timeout in a late result that the timeout has caused. A machine that began late is
// told to stop before its own limit ends, and cannot tell that from an operator's cancellation.
func (jm *Manager) explainTimeout(ctx context.Context, id call.JobID, r call.Result) (call.Result, error) {
	withdrawn := job.IsWithdrawn(r)
	if !withdrawn && (r.Code != call.Timeout || r.Detail != "") {
		return r, nil
	}
	j, err := jm.Storage.DB.Job(ctx, id)
	if err != nil || j.Timeout == 0 {
		return r, err
	}
	if withdrawn && (!j.Cancelled.IsZero() || jm.stops.reasonFor(id, r.Machine) != nil || time.Since(j.Created) < j.Timeout) {
		return r, nil
	}
	ways, _ := j.Routes() // Without them, the stored timeout is near enough.
	return job.AsTimeout(r, cmp.Or(j.Spec(ways).Nominal, j.Timeout)), nil
}

// collectBelow asks sub-overlords for late results of the machines that a job gave up on.
func (jm *Manager) collectBelow(ctx context.Context, j store.Job) {
	givenUp, late, err := jm.Storage.DB.Unheard(ctx, j.ID)
	if err != nil || givenUp == "" {
		return
	}
	ways, err := j.Routes()
	if err != nil {
		return
	}
	missing, _ := target.Unfold(givenUp) // the store folded both
	have, _ := target.Unfold(late)
	missing = storage.Without(missing, have)

	// Lower levels wait less, because the parent needs its time to store the results and to ask for further pages.
	wait := lateBelow / time.Duration(1+len(ways.Via))
	subquery.AskEach(ctx, wait, slices.Values(ways.Reach.GetBelow()), func(ctx context.Context, branch *fleetpb.Branch) {
		names := slices.DeleteFunc(slices.Clone(missing), func(name string) bool { return !leadsTo(branch, name) })
		if err := jm.collectFrom(ctx, branch.Name, j.ID, names); err != nil {
			jm.Log.Debug("cannot fetch late results from the sub-overlord", "hop", branch.Name, "job",
				j.ID.String(), "error", err)
		}
	})
}

func leadsTo(b *fleetpb.Branch, machine string) bool {
	return target.Contains(b.Machines, machine) || slices.ContainsFunc(b.Below, func(b *fleetpb.Branch) bool { return leadsTo(b, machine) })
}

// collectFrom fetches late results from a sub-overlord, and accepts them only for names.
func (jm *Manager) collectFrom(ctx context.Context, sub string, id call.JobID, names []string) (err error) {
	for before := 0; err == nil && len(names) > 0 && len(names) != before; {
		var told session.LateResult
		before = len(names)
		args := session.LateArgs{Job: id.String(), Machines: target.Fold(names)}
		err = subquery.Ask(ctx, jm.Core, sub, session.MethodLate, args, &told)
		names = slices.DeleteFunc(names, func(name string) bool {
			r, ok := told[name]
			if ok && err == nil {
				err = jm.keepLate(ctx, id, name, r)
			}
			return ok
		})
	}
	return err
}

// LateForParent answers session.late.
func (jm *Manager) LateForParent(ctx context.Context, raw []byte) (session.LateResult, error) {
	var in session.LateArgs
	if err := json.Unmarshal(raw, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	j, err := jm.oneJob(ctx, in.Job)
	if err != nil || !IsFromParent(nil, j) {
		return nil, err
	}
	jm.collectBelow(ctx, j)
	out, size := make(session.LateResult), 0
	for _, groups := range []iter.Seq2[job.Group, error]{jm.Storage.DB.Results(ctx, j.ID, 0), jm.Storage.DB.LateResults(ctx, j.ID)} {
		for g, err := range groups {
			if err != nil || size > maxResult {
				return out, err
			}
			if g.Code.Unheard() || g.Cut > 0 || len(g.Output) > 0 && !json.Valid(g.Output) {
				continue
			}
			names, _ := target.Unfold(g.Folded) // the store folded them
			slices.Sort(names)
			for i, name := range names {
				if size <= maxResult && i < len(g.Took) && target.Contains(in.Machines, name) {
					out[name] = session.JobResult{State: session.JobFinished, Code: uint32(g.Code), Detail: g.Detail, Output: g.Output, TookUs: uint64(g.Took[i].Microseconds())}
					size += len(g.Output) + len(g.Detail) + call.MaxName
				}
			}
		}
	}
	return out, nil
}
