package jobs

import (
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/core"
	"dominion/internal/overlord/directory"
	"dominion/internal/wire/session"
)

// Part adds the stopping, watching and history of jobs to the daemon.
func (jm *Manager) Part() core.Part {
	return core.Part{
		Life:    directory.Hooks{directory.Retired: jm.stopRetired},
		Load:    jm.LoadStops,
		Notices: jm.Notices,
		Tasks: []core.Task{
			core.Every(time.Second, "apply conditions on the time", jm.ReviewTime),
			core.Every(RetellEvery, "tell machines to stop", jm.Retell),
		},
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
