package jobs

import (
	"context"
	"errors"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/work/job"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// OpenRun is a scheduled run that still waits for machines. It is no job yet, but can be read like one.
type OpenRun struct {
	Job     store.Job // Job is not stored, and has no audit record.
	Groups  []job.Group
	Awaited []string
}

func findNoRun(context.Context, call.JobID) (*OpenRun, error) { return nil, nil }

// findOpenRun returns nil unless the id is that of an open run which the caller may read whole.
func (jm *Manager) findOpenRun(ctx context.Context, text string) (*OpenRun, error) {
	id, _ := call.ParseJobID(text) // The caller reports an invalid id.
	if !schedules.IsRun(id) {
		return nil, nil
	}
	run, err := jm.FindRun(ctx, id)
	if run == nil || err != nil {
		return nil, err
	}

	if _, err := jm.Storage.DB.Job(ctx, id); !errors.Is(err, store.ErrNotFound) { // It has closed meanwhile.
		return nil, err
	}
	view := jm.findView(ctx, run.Job)
	isPartlyHidden := view != nil && view.mixed
	if jm.isHidden(ctx, run.Job) || isPartlyHidden {
		return nil, nil
	}
	return run, nil
}

func (r *OpenRun) foldAwaited() string {
	return target.Fold(r.Awaited[:min(len(r.Awaited), maxWaiting)])
}

// describeOpenRun answers Jobs.
func (jm *Manager) describeOpenRun(ctx context.Context, run *OpenRun) (*apipb.JobsResponse, error) {
	out := jm.jobPB(run.Job)
	out.Groups = uint64(len(run.Groups))
	out.Waiting = run.foldAwaited()
	return &apipb.JobsResponse{Jobs: []*apipb.Job{out}}, jm.narrowJob(ctx, run.Job, out)
}

// sendOpenRun sends the results so far. Nobody can follow a run, because later results change its groups.
func (jm *Manager) sendOpenRun(ctx context.Context, run *OpenRun, seen int, out eventSender) error {
	if err := jm.checkOutputs(ctx, run.Job, jm.findView(ctx, run.Job)); err != nil {
		return err
	}
	out = jm.guardSecrets(ctx, nil, run.Job, out)
	if err := sendAccepted(run.Job.ID, run.Job.Counts, false, out); err != nil {
		return err
	}

	for _, g := range run.Groups[min(seen, len(run.Groups)):] {
		if err := sendGroup(ctx, g, out); err != nil {
			return err
		}
	}
	now := &apipb.Progress{Counts: CountsPB(run.Job.Counts), Waiting: run.foldAwaited()}
	return out.Send(&apipb.CallEvent{Event: &apipb.CallEvent_Progress{Progress: now}})
}
