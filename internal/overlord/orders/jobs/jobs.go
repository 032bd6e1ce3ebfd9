// Package jobs connects the logic of package job to sessions, the store and the API.
package jobs

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"dominion/call"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/work/backlog"
	"dominion/internal/work/job"
)

// Manager accepts orders and carries them out. It serves the job methods of dominion.v1.FleetService,
// dominion.v1.HistoryService and dominion.v1.WatcherService.
type Manager struct {
	*core.Core
	Table    Table
	Methods  *methods.Catalogue
	Cleanups *cleanups.Keeper // Cleanups gets the results of steps.
	// FindRun returns the open scheduled run with an id, or nil. After New it finds none.
	FindRun func(context.Context, call.JobID) (*OpenRun, error)

	access  *access.Control
	judge   *recheck.Judge
	targets *targets.Resolver
	routes  *routes.Router
	files   *files.Service

	reviewed   atomic.Pointer[access.View] // reviewed was in force when the last Review began.
	stops      stopTable
	dismissing atomic.Int32 // calls of Dismiss that are under way
	outputs    outputs
	shared     job.Shared
	resumed    atomic.Bool // the open jobs of the store are in Table, so any other job is closed
	collecting sync.Map    // set of lateKey; see collectLate
	restarts   sync.Map    // each restart, by nameRestart
	finishing  *semaphore.Weighted

	storedWaited map[string]string // storedWaited is what the task storeWaited, its only user, wrote last.

	watchers sync.Map // the *liveWatcher of each job that has one, by its id

	forwarding atomic.Int32        // forwarding counts the streams of live output from this overlord's own machines.
	fetching   *semaphore.Weighted // pages of recent output

	held      sync.Map // held has the *Running of each job that HoldOpen kept out of Table, or nil, by its id.
	strays    *semaphore.Weighted
	withdrawn withdrawnOrders

	announcing sync.Mutex     // announcing keeps the announcements in their order, and guards fromParent.
	fromParent backlog.Notice // fromParent has the orders that have waited for this sub-overlord.
	announced  backlog.Notice // announced is fromParent as it came, with the orders that have arrived since.

	ordersTotal, resultsTotal prometheus.Counter
}

// New returns a Manager without jobs.
func New(
	co *core.Core, ac *access.Control, m *methods.Catalogue, tr *targets.Resolver, rt *routes.Router,
	f *files.Service, ck *cleanups.Keeper,
) *Manager {
	jm := &Manager{
		Core: co, access: ac, Methods: m, targets: tr, routes: rt, files: f, Cleanups: ck, FindRun: findNoRun,
		finishing:    semaphore.NewWeighted(maxFinishing),
		strays:       semaphore.NewWeighted(maxStrays),
		fetching:     semaphore.NewWeighted(maxFetching),
		judge:        recheck.New(ac),
		ordersTotal:  co.Counter("dominion_orders_total", "Orders accepted."),
		resultsTotal: co.Counter("dominion_results_total", "Results received from machines."),
	}
	jm.shared.Budget.Spare = jm.spareForOutputs
	jm.shared.Budget.MakeRoom = jm.makeRoomForOutputs
	jm.shared.Budget.Full = func() bool { return jm.DiskProblem() != "" }
	return jm
}
