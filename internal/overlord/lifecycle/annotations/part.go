package annotations

import (
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
)

// Part adds labels and maintenance to the daemon.
func (s *Service) Part() core.Part {
	return core.Part{
		Life:    directory.Hooks{directory.Succeeded: s.dropMaintenance, directory.Removed: s.dropMaintenance},
		Notices: s.Notices,
		Tasks: []core.Task{
			core.Every(time.Second, "read the labels", s.ReloadLabels),
			core.Every(time.Second, "begin and end maintenance", s.AdvanceMaintenance),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewLabelServiceHandler(s, options))
			mux.Handle(apipbconnect.NewMaintenanceServiceHandler(s, options))
		},
	}
}
