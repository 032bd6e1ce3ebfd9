package jobs

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
)

// Part adds the stopping, watching and history of jobs to the daemon.
func (jm *Manager) Part() core.Part {
	return core.Part{
		Life: directory.Hooks{directory.Retired: jm.stopRetired},
		Load: func(ctx context.Context) error {
			if err := jm.loadRestarts(ctx); err != nil {
				return err
			}
			return jm.LoadStops(ctx)
		},
		Notices: jm.Notices,
		Tasks: []core.Task{
			core.Every(time.Second, "recheck the permissions of running jobs", jm.ReviewChanges),
			core.Every(RetellEvery, "tell machines to stop cancelled jobs", jm.Retell),
			core.Every(time.Second, "track the restarts of nodes", jm.followRestarts),
			core.Every(time.Second, "store the extended deadlines", jm.storeWaited),
		},
		IsBusy:       jm.hasOpenWork,
		ReviewWork:   jm.reviewFor,
		FromMachines: []session.Route{},
		FromParent: []session.Route{
			core.AnswerParent(session.MethodLate, jm.LateForParent),
			core.AnswerParent(session.MethodOutputs, jm.OutputsForParent),
			core.AnswerParent(session.MethodStop, jm.answerStop),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewWatcherServiceHandler(jm, options))
			mux.Handle(apipbconnect.NewHistoryServiceHandler(jm, options))
		},
	}
}

// hasOpenWork reports whether a job is open, or a machine has not confirmed a cancellation.
func (jm *Manager) hasOpenWork() bool {
	return jm.Table.Count() > 0 || len(jm.stops.unconfirmed(func(*stop, string) bool { return true })) > 0
}
