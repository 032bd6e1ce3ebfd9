package overview

import (
	"context"

	"dominion/internal/overlord/lifecycle/certs"
	"dominion/internal/overlord/lifecycle/provisioning"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/routes"
)

// ReporterParts are the parts of the overlord on which a Reporter reports. All are required.
type ReporterParts struct {
	Access *access.Control
	Certs  *certs.Manager
	Events *eventstore.Keeper
	Hosts  *standbyhosts.Host
	Jobs   *jobs.Manager
	Nodes  *provisioning.Service
	Routes *routes.Router

	// UpdateSettled sets Core.IsSettled.
	UpdateSettled func()
}

// Reporter answers dominion status, and turns its problems into events and metrics. Each
// part finds its own problems, and returns them from core.Part.Notices.
type Reporter struct {
	*core.Core
	ReporterParts
}

// NewReporter returns a Reporter.
func NewReporter(co *core.Core, parts ReporterParts) *Reporter {
	return &Reporter{Core: co, ReporterParts: parts}
}

// Part adds the overlord's own problems to the daemon.
func (r *Reporter) Part() core.Part {
	return core.Part{
		Notices: r.adviseAddress,
		Tasks: []*core.Task{
			core.OnChange("raise events for the problems in dominion status", r.RaiseNotices).
				AfterOthers().AlsoWhile(func() bool { return !r.IsSettled.Load() }),
			core.OnChange("wake the tasks while the store has a problem", core.NeverFails(r.wakeTasksOnProblem)),
		},
		Collect: func(ctx context.Context, s *core.Scrape) {
			r.collectProblems(ctx, s)
			r.collectStoreSize(ctx, s)
		},
		ProblemsForParent: r.listOwnProblems,
	}
}

// wakeTasksOnProblem keeps all tasks running, because nothing announces that a disk has room again.
func (r *Reporter) wakeTasksOnProblem(context.Context) {
	if r.Storage.Problem() != "" {
		r.Tasks.Wake()
	}
}
