package recovery

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Part adds the recovery from a restore to the daemon.
func (sv *Service) Part() core.Part {
	return sv.recaller.AddTo(core.Part{
		OnOtherLists: sv.AskForLists,
		Arrived:      sv.Arrived,
		Notices:      sv.Notices,
		FromMachines: []session.Route{
			session.HandleReport(session.MethodLists, func(_ context.Context, s *session.Session, _ []byte) error {
				sv.AskForLists(s)
				return nil
			}),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewRecoveryServiceHandler(sv, options,
				connect.WithReadMaxBytes(2*pki.MaxHeldLists*pki.MaxRevocations)))
		},
	})
}
