package jobs

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/call"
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
		Tasks: []*core.Task{
			core.OnChange("recheck the permissions of running jobs", jm.ReviewChanges).AlsoWhile(jm.hasOpenJobs),
			core.OnChange("tell machines to stop cancelled jobs", jm.Retell).
				AtMostEvery(RetellEvery).AlsoWhile(jm.hasUnconfirmedStops),
			core.OnChange("track the restarts of nodes", jm.followRestarts).AlsoWhile(jm.hasOpenJobs),
			core.OnChange("store the extended deadlines", jm.storeWaited).AlsoWhile(jm.hasOpenJobs),
		},
		OnJobStart:   func(call.JobID) { jm.shared.Stalls.Look(busyLookPause) },
		ReviewWork:   jm.reviewFor,
		FromMachines: []session.Route{},
		FromParent: []session.Route{
			core.AnswerParent(session.MethodLate, jm.LateForParent),
			core.AnswerParent(session.MethodOutputs, jm.OutputsForParent),
			core.AnswerParent(session.MethodPageBelow, jm.answerPageBelow),
			core.AnswerParent(session.MethodStop, jm.answerStop),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewWatcherServiceHandler(jm, options))
			mux.Handle(apipbconnect.NewHistoryServiceHandler(jm, options))
		},
	}
}

func (jm *Manager) hasOpenJobs() bool { return jm.Table.Count() > 0 }

func (jm *Manager) hasUnconfirmedStops() bool {
	return len(jm.stops.unconfirmed(func(*stop, string) bool { return true })) > 0
}

// HasOpenWork reports whether a job is open, or a machine has not confirmed a cancellation.
func (jm *Manager) HasOpenWork() bool { return jm.hasOpenJobs() || jm.hasUnconfirmedStops() }

// busyLookPause is the longest pause of a task that runs each second.
const busyLookPause = time.Second + core.Tick/2

// watchStalls looks at the clock each second while a job is open, and otherwise in each idle round.
func (jm *Manager) watchStalls() {
	isBusy := true
	look := func(context.Context) {
		isBusy = jm.hasOpenJobs()
		if isBusy {
			jm.shared.Stalls.Look(busyLookPause)
		} else {
			jm.shared.Stalls.Look(core.IdlePause + core.Tick)
		}
	}
	jm.RunTasks(jm.Life, core.OnChange("watch for stalls", core.NeverFails(look)).AlsoWhile(func() bool { return isBusy }))
}
