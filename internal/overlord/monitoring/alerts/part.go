package alerts

import (
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
)

// Part adds alerts to the daemon.
func (s *Service) Part() core.Part {
	return core.Part{
		Load:    s.Load,
		Run:     s.Run,
		Notices: s.Notices,
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewAlertServiceHandler(s, options))
		},
	}
}
