// Package labels sets and lists the labels of machines.
package labels

import (
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/targets"
)

// Service serves dominion.v1.LabelService.
type Service struct {
	*core.Core
	access  *access.Control
	targets *targets.Resolver
}

// New returns a Service.
func New(co *core.Core, ac *access.Control, tr *targets.Resolver) *Service {
	return &Service{Core: co, access: ac, targets: tr}
}

// Part adds labels to the daemon.
func (s *Service) Part() core.Part {
	return core.Part{
		Tasks: []*core.Task{core.OnChange("read the labels", s.ReloadLabels)},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewLabelServiceHandler(s, options))
		},
	}
}
