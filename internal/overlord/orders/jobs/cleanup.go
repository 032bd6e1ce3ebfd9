package jobs

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// noteCleanups passes on the results of a list of steps.
func (r *Running) noteCleanups(ctx context.Context, groups []job.Group) error {
	p := r.Run.Plan
	if p.Steps == nil {
		return nil
	}

	var results []cleanups.Result
	for _, g := range groups {
		if g.Code.Unheard() && p.Order.Early(time.Now()) {
			continue
		}
		results = append(results, cleanups.Result{
			Job: p.Order.Job, Machines: g.Names, PeerOf: r.Run.NextHop, Code: g.Code, Output: g.Output,
			IsCut: g.Cut > 0, Plan: p.Steps, Salt: p.Salt,
		})
	}
	return r.jm.Cleanups.NoteResults(ctx, results...)
}

// newLateCleanup returns the result of a job whose steps, if it had any, are no longer known.
func newLateCleanup(id call.JobID, machine string, told session.JobResult) cleanups.Result {
	return cleanups.Result{
		Job: id, Machines: []string{machine}, Code: call.Code(told.Code), Output: told.Output, IsLate: true,
	}
}

// fetchLostCleanup reads a machine's result of a job that a restore has lost, and passes it on.
func (jm *Manager) fetchLostCleanup(s *session.Session, id call.JobID) error {
	ctx, stop := context.WithTimeout(jm.Life, sessiontable.CallTimeout)
	defer stop()

	var told session.JobResult
	err := s.Ask(ctx, session.MethodJob, session.JobArgs{Job: id.String()}, &told)
	if err != nil || told.State != session.JobFinished {
		return err
	}

	result := newLateCleanup(id, s.Peer().Name, told)
	result.PeerOf = func(machine string) string { return machine }
	return jm.Cleanups.NoteResults(ctx, result)
}

// fetchHeldCleanups does that in the background for the jobs that a machine announces during the hold.
func (jm *Manager) fetchHeldCleanups(s *session.Session, ids []call.JobID) {
	if len(ids) == 0 || !jm.finishing.TryAcquire(int64(len(ids))) {
		return
	}
	jm.Background.Go(func() {
		defer jm.finishing.Release(int64(len(ids)))
		for _, id := range ids {
			if !jm.isHeld(id) && jm.fetchLostCleanup(s, id) != nil {
				return // The next session announces the jobs again.
			}
		}
	})
}

// ListRunningSteps returns the open jobs whose steps may have begun.
func (jm *Manager) ListRunningSteps() (out []cleanups.Running) {
	for _, r := range jm.listReviewed() {
		p := r.Run.Plan
		if p.Steps == nil || p.Order.Early(time.Now()) {
			continue
		}

		peers := make(map[string]string)
		for _, m := range p.Machines() {
			if peer := r.Run.NextHop(m); r.Run.Awaits(m) && !r.unsent.has(peer) {
				peers[m] = peer
			}
		}
		out = append(out, cleanups.Running{
			Job: p.ID, Operator: p.Operator, Claim: r.work.Claim, Peers: peers, HasCleanup: p.Steps.HasCleanup(),
			Yields: r.work.Yields,
		})
	}
	return out
}
