package rosterapprovals

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
)

// Part adds the roster and the requests for an approval to the daemon.
func (k *Keeper) Part() core.Part {
	return core.Part{
		Roster:         k,
		Life:           directory.Hooks{directory.Retired: k.forgetPeers, directory.Removed: k.forgetPeers},
		Notices:        k.Notices,
		RestoreEffects: k.listRestoreEffects,
		Tasks:          []*core.Task{core.OnChange("pass the roster on", core.NeverFails(k.tendPeers))},
		FromMachines: []session.Route{
			session.HandleReport(session.MethodRoster, func(_ context.Context, s *session.Session, state []byte) error {
				k.Learn(s, state)
				return nil
			}),
		},
		FromParent: []session.Route{
			core.AnswerParent(session.MethodRosters, func(ctx context.Context, _ []byte) (any, error) {
				return k.Survey(ctx), nil
			}),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewRosterServiceHandler(k, options, connect.WithReadMaxBytes(MaxRequest)))
		},
	}
}

// RequestsPart adds the work that starts and ends the requests for an approval.
func (k *Keeper) RequestsPart() core.Part {
	tend := core.OnChange("maintain the requests for an approval", k.Tend).AlsoWhile(k.watchesClock)
	return core.Part{Tasks: []*core.Task{tend}}
}

// watchesClock reports whether a request can expire, or a job can come to depend on a line for emergencies.
func (k *Keeper) watchesClock() bool {
	hasSignedJobs := k.newest() != nil && k.Jobs.Table.Count() > 0
	return hasSignedJobs || k.requests.hasOpen.Load()
}

// Part adds the preview of a new roster to the daemon.
func (p Preview) Part() core.Part {
	return core.Part{
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewRosterPreviewServiceHandler(p, options, connect.WithReadMaxBytes(MaxRequest)))
		},
	}
}
