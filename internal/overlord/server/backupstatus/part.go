package backupstatus

import (
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
)

// Part adds the record of backups to the daemon.
func (a API) Part() core.Part {
	return core.Part{
		Notices: func() []*apipb.Notice { return Notices(a.Core) },
		Collect: a.collectMetrics,
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewBackupServiceHandler(a, options))
		},
	}
}
