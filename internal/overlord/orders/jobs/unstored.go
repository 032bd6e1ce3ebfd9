package jobs

import (
	"context"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
)

// RedoStop cancels or pauses a job before it resumes; see Storage.RedoStops. It returns no error of a write, because
// the queue of stops repeats and logs that.
func (jm *Manager) RedoStop(ctx context.Context, note *unstoredstops.Note) error {
	isPause := note.Kind == unstoredstops.JobPause
	wasSteered := note.HasLater(note.Object, "job.pause", "job.resume")
	if note.HasLater(note.Object, "job.cancel") || (isPause && wasSteered) {
		return nil
	}

	id, err := call.ParseJobID(note.Object)
	if err != nil {
		return err
	}
	run, _, err := jm.findToStop(ctx, id)
	isClosed := call.CodeOf(err) == call.NotFound
	switch {
	case isClosed && isPause:
	case isClosed:
		return jm.redoCancelOfClosed(ctx, id)
	case err != nil:
		return err
	case isPause:
		_ = jm.holdRollout(ctx, caller.From(ctx), run)
	default:
		_, _, _ = run.cancel(caller.From(ctx))
	}
	return nil
}

func (jm *Manager) redoCancelOfClosed(ctx context.Context, id call.JobID) error {
	j, isKnown, err := storage.Found(jm.Storage.DB.Job(ctx, id))
	if err != nil {
		return err
	}
	if !isKnown {
		_ = jm.auditLostCancel(ctx, id)
		return nil
	}

	_, machines, err := jm.findGivenUp(ctx, id)
	if err == nil {
		_ = jm.stopClosed(ctx, caller.From(ctx), j, machines)
	}
	return err
}

// RedoRefusals refuses the calls of open jobs again, since the ground may be gone, or known only to the parent.
// Nothing supersedes a refusal.
func (jm *Manager) RedoRefusals(note *unstoredstops.Note) {
	for _, r := range jm.listReviewed() {
		r.Inherit(refusalsPB(note.Refusals[r.Run.Plan.ID.String()]))
	}
}

// barLaterStages makes the connected peers refuse a cancelled rollout, because a standby host does not know of an
// unstored cancellation. skipped is sorted. A sub-overlord refuses the order for all machines below it.
//
//nolint:contextcheck,nolintlint // A stop must arrive even if the request that caused it ends.
func (r *Running) barLaterStages(skipped []string) {
	args := session.JobArgs{Job: r.Run.Plan.Order.Job.String(), Bar: true}
	for _, peer := range nameset.Sort(peersOf(r.Run.Plan)) {
		if !r.jm.Fleet.IsSub(peer) && !nameset.Contains(skipped, peer) {
			continue
		}
		for _, s := range r.jm.Fleet.AllSessionsOf(peer) {
			r.jm.Background.Go(func() {
				ctx, end := context.WithTimeout(r.jm.Life, sessiontable.CallTimeout)
				defer end()
				err := s.Ask(ctx, session.MethodJob, args, nil)
				if err != nil {
					r.jm.Log.Warn("cannot cancel a later stage of the rollout on the machine", "machine", peer, "job",
						args.Job, "error", err)
				}
			})
		}
	}
}
