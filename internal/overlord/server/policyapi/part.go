package policyapi

import (
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
)

// Part adds the API that shows and tries the policy to the daemon.
func (a API) Part() core.Part {
	return core.Part{
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewAccessServiceHandler(a, options))
		},
	}
}
