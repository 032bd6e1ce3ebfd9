// Package annotations serves what operators record about machines at the overlord: labels and maintenance.
package annotations

import (
	"context"

	"dominion/api/apipb"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/targets"
)

// Service serves dominion.v1.LabelService and dominion.v1.MaintenanceService.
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
