package certs

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// Part adds the signing and revoking of certificates to the daemon.
func (cm *Manager) Part() core.Part {
	return core.Part{
		Notices: cm.listFillingNotices,
		Run:     cm.watchCertificates,
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewAdminServiceHandler(cm, options))
			mux.Handle(apipbconnect.NewRemovalServiceHandler(cm.Removals, options))
		},
	}
}

// RenewalPart adds the renewal of certificates to the daemon.
func (cm *Manager) RenewalPart() core.Part {
	return core.Part{FromMachines: []session.Route{session.HandleJSON(session.MethodRenew, cm.renewPeer)}}
}

// relistEvery is the pause between two checks that the revocation list is complete.
const relistEvery = 10 * time.Minute

// watchCertificates renews the overlord's certificates, and checks those of others and the revocation list. These
// checks share state, so they are no separate tasks.
func (cm *Manager) watchCertificates(ctx context.Context) {
	renew := time.Tick(keyring.RenewEvery)
	relist := time.Tick(relistEvery)
	look := cm.FollowChanges(ctx, keyring.ClockEvery)

	cm.ScheduleRelist() // The clock may have been wrong under an earlier process.
	cm.CheckClock(ctx)
	cm.Relist(ctx)
	cm.ReadEnds(ctx, time.Now())
	for {
		select {
		case <-ctx.Done():
			return
		case <-renew:
			if cm.Keys.Root != nil { // Without the key, KeepRenewed or KeepShared does it.
				cm.RenewOwn(ctx, time.Now())
			}
			cm.CheckExpiries(ctx, time.Now())
			cm.syncReturns(ctx)
		case <-relist:
			cm.Relist(ctx)
		case <-look:
			cm.CheckClock(ctx)
		}
	}
}

func (cm *Manager) renewPeer(ctx context.Context, s *session.Session, args session.RenewArgs) (any, error) {
	chain, err := cm.Registrar.Renew(ctx, enrol.Peer{Identity: s.Peer(), Cert: s.PeerCert()}, args.CSR)
	return session.RenewResult{Chain: chain}, err
}
