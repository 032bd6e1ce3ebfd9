package overlord

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
	"golang.org/x/sync/semaphore"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/wire/session"
)

// declareAuditPart adds the API and the upkeep of the audit log.
func (o *Overlord) declareAuditPart() core.Part {
	return core.Part{
		Tasks: []core.Task{
			core.Every(jobs.RetellEvery, "append the records that waited for the audit log",
				func(ctx context.Context) error { return o.Storage.DB.AppendOwed(ctx) }),
			core.Every(keyring.ClockEvery, "index the audit log",
				func(ctx context.Context) error { return o.Storage.DB.IndexLog(ctx) }),
		},
		FromMachines: []session.Route{
			session.Handle(session.MethodRecords, func(ctx context.Context, s *session.Session, b []byte) (any, error) {
				return o.minionRecords(ctx, s.Peer().Name, b)
			}),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewAuditServiceHandler(auditAPI{o, semaphore.NewWeighted(maxVerifying)}, options))
			mux.Handle(apipbconnect.NewProofServiceHandler(auditAPI{o: o}, options))
		},
	}
}
