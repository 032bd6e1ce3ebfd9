package eventstore

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds events to the daemon.
func (ek *Keeper) Part() core.Part {
	return core.Part{
		Notices: ek.unchecked.listNotices,
		Tasks: []*core.Task{
			core.OnChange("raise events after maintenance", ek.RaiseHeld),
			core.Every(10*time.Minute, "prune events", core.NeverFails(ek.Prune)),
			core.OnChange("correct the events of machines whose state was reset",
				func(ctx context.Context) error {
					return ek.SettleReplays(ctx, time.Now())
				}).AlsoWhile(ek.hasReplays),
		},
		FromMachines: []session.Route{
			session.Handle(session.MethodEvents, func(ctx context.Context, s *session.Session, b []byte) (any, error) {
				return ek.Receive(ctx, s.Peer(), b)
			}),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewEventServiceHandler(ek, options))
		},
	}
}
