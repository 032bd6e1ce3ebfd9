package certs

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// Part adds the signing, renewing and renaming of certificates to the daemon.
func (cm *Manager) Part() core.Part {
	return core.Part{
		Notices:        func() []*apipb.Notice { return append(cm.RenameNotices(), cm.listFillingNotices()...) },
		RestoreEffects: cm.listRestoredRenames,
		Tasks:          []core.Task{core.Every(time.Second, "finish renames", cm.FinishRenames)},
		FromMachines: []session.Route{
			session.Handle(session.MethodRename, cm.Rename),
			cm.RefuseWhileHeld(session.HandleJSON(session.MethodRenew, cm.renewPeer)),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewAdminServiceHandler(cm, options))
			mux.Handle(apipbconnect.NewRemovalServiceHandler(cm, options))
		},
	}
}

func (cm *Manager) renewPeer(ctx context.Context, s *session.Session, args session.RenewArgs) (any, error) {
	chain, err := cm.Registrar.Renew(ctx, enrol.Peer{Identity: s.Peer(), Cert: s.PeerCert()}, args.CSR)
	return session.RenewResult{Chain: chain}, err
}
