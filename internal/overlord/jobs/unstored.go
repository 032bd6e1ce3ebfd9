package jobs

import (
	"context"

	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/storage"
)

// RedoStop cancels or pauses a job before it resumes; see Storage.RedoStops. It returns no error of a write, because
// the queue of stops repeats and logs that.
func (jm *Manager) RedoStop(ctx context.Context, note *storage.StopNote) error {
	isPause := note.Kind == storage.JobPause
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
func (jm *Manager) RedoRefusals(note *storage.StopNote) {
	for _, r := range jm.listReviewed() {
		r.Inherit(refusalsPB(note.Refusals[r.Run.Plan.ID.String()]))
	}
}
