package recovery

import (
	"context"
	"errors"

	"dominion/call"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/internal/wire/session"
)

// stopDoubtedSteps looks at the lists of steps that a machine runs after a restore.
//
//nolint:contextcheck,nolintlint // A stop must arrive even if the request that caused it ends.
func (sv *Service) stopDoubtedSteps(s *session.Session, orders []string) {
	for _, text := range orders[:min(len(orders), maxListed)] {
		if id, err := call.ParseJobID(text); err == nil {
			sv.Background.Go(func() { sv.stopDoubtedList(s, id) })
		}
	}
}

// stopDoubtedList lets only the running step and the cleanup go on, if no later change of rights could reach the list:
// because its job is lost, or because the parent gives up on a held one.
func (sv *Service) stopDoubtedList(s *session.Session, id call.JobID) {
	ctx, stop := context.WithTimeout(sv.Life, sessiontable.CallTimeout)
	defer stop()

	args := session.JobArgs{Job: id.String(), Cleanup: true}
	isDoubted, _ := sv.Jobs.IsDoubted(ctx, id) // The machine is asked again after the hold.
	switch j, err := sv.Storage.DB.Job(ctx, id); {
	case isDoubted && (errors.Is(err, store.ErrNotFound) || jobs.IsFromParent(nil, j)):
		args.Refuse = jobs.DescribeDoubt()
	case !j.Cancelled.IsZero() && sv.Storage.WasRestoredAfter(id.Time()):
		args.Cancel = true // This limits the time of the cleanup.
	default:
		return
	}

	switch err := s.Ask(ctx, session.MethodJob, args, nil); {
	case err == nil && args.Refuse != nil:
		sv.Jobs.NoteWithdrawn(id, s.Peer().Name)
	case err != nil && s.Err() == nil:
		sv.Log.Warn("cannot stop a job's steps after the restore", "job", id.String(), "machine",
			s.Peer().Name, "error", err)
	}
}
