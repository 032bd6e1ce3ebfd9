package provisioning

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds the API of provisioning to the daemon.
func (ns *Service) Part() core.Part {
	return core.Part{
		Load: func(ctx context.Context) (err error) {
			if ns.above.served, _, err = metaServed.Get(ctx, ns.Storage.DB); err != nil {
				return err
			}
			if err := ns.above.pinServed(ctx); err != nil { // A full disk drops what has no pin.
				return err
			}
			if err := ns.ReportBrokenCycles(ctx); err != nil {
				return err
			}
			if err := ns.loadRestoreState(ctx); err != nil {
				return err
			}
			return ns.Open()
		},
		Notices: ns.listNotices,
		Tasks:   []*core.Task{core.OnChange("cache the parent's boot files for nodes", ns.above.keepServed)},
		FromMachines: []session.Route{
			session.HandleOnReader(session.MethodProvisionFile, ns.ServeProvisionFile),
			session.HandleJSON(session.MethodRestart, ns.answerRestart),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewNodeServiceHandler(ns, options))
			mux.Handle(apipbconnect.NewNodeControlServiceHandler(ns, options))
			mux.Handle(apipbconnect.NewPowerServiceHandler(ns, options))
		},
	}
}
