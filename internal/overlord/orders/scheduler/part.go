package scheduler

import (
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
)

// Part adds schedules to the daemon.
func (k *Keeper) Part() core.Part {
	return k.sender.AddTo(core.Part{
		Life:           directory.Hooks{directory.Retired: k.forgetRuns},
		Load:           k.Load,
		Run:            k.saveAtShutdown,
		Notices:        k.Notices,
		Collect:        k.ledger.collectMetrics,
		RestoreEffects: k.listRestoreEffects,
		SignedWork:     k.listSignedWork,
		Tasks: []*core.Task{
			core.OnChange("maintain the schedules", k.Tend),
			core.OnChange("forward the results of schedules", k.Forward).AlsoAt(k.findNextReport),
			core.OnChange("check whether the targets of schedules have changed", k.compareDueTargets),
		},
		FromMachines: []session.Route{
			session.HandleReport(session.MethodRuns, k.answerRuns),
			session.Handle(session.MethodSchedulesRename, k.answerRename),
		},
		FromParent: []session.Route{core.AnswerParent(session.MethodSchedules, k.Inherit)},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewScheduleServiceHandler(k, options))
			mux.Handle(apipbconnect.NewScheduleControlServiceHandler(k, options))
		},
	})
}
