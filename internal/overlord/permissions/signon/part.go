package signon

import (
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
)

// Part adds single sign-on to the daemon.
func (s *Service) Part() core.Part {
	return core.Part{
		Notices: s.Notices,
		Tasks:   []*core.Task{core.OnChange("refresh the data of the single sign-on providers", s.Refresh)},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewSignOnServiceHandler(s, options, connect.WithReadMaxBytes(MaxRequest)))
		},
	}
}
