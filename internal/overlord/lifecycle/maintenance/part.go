// Package maintenance begins, lists and finishes the maintenance of machines.
package maintenance

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/targeting/targets"
)

// Service serves dominion.v1.MaintenanceService.
type Service struct {
	*core.Core
	// tellSchedules brings a new maintenance to the schedules of some sorted machines, and returns what may run
	// nevertheless.
	tellSchedules func(ctx context.Context, machines []string) []*apipb.Unreached

	access  *access.Control
	jobs    *jobs.Manager
	targets *targets.Resolver
}

// New returns a Service.
func New(
	co *core.Core, ac *access.Control, jm *jobs.Manager, tr *targets.Resolver,
	tellSchedules func(context.Context, []string) []*apipb.Unreached,
) *Service {
	return &Service{Core: co, access: ac, jobs: jm, targets: tr, tellSchedules: tellSchedules}
}

// Part adds maintenance to the daemon.
func (s *Service) Part() core.Part {
	return core.Part{
		Life:    directory.Hooks{directory.Succeeded: s.dropMaintenance, directory.Removed: s.dropMaintenance},
		Notices: s.Notices,
		Tasks: []*core.Task{
			core.OnChange("start and finish maintenance periods", s.AdvanceMaintenance).
				AlsoAt(func() time.Time { return s.Storage.Maintenance().FindNextStep() }),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewMaintenanceServiceHandler(s, options))
		},
	}
}
