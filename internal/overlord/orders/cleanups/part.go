// Package cleanups keeps an event open for each step with always that a machine has not done, and tells commands which
// lists of steps they are about to stop.
//
// The events are the only stored state. A machine's own overlord raises them from its results, and they reach the
// overlords above like any other event.
package cleanups

import (
	"context"
	"net/http"
	"sync"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
)

// Keeper opens and closes the events of missing cleanup.
type Keeper struct {
	*core.Core
	access *access.Control
	events *eventstore.Keeper

	// affected is the set of machines that have had an open event in this process. The good results of all others
	// cost no query.
	affected sync.Map
	summary  summary
	recorded string // recorded is summary.machines as the audit log has it. The caller of SumUp owns it.
}

// New returns a Keeper.
func New(co *core.Core, ac *access.Control, ek *eventstore.Keeper) *Keeper {
	return &Keeper{Core: co, access: ac, events: ek}
}

// API serves dominion.v1.CleanupService.
type API struct {
	*Keeper
	sources []func() []Running
}

// NewAPI returns an API. Each source lists the running steps of a part that has some.
func NewAPI(k *Keeper, sources ...func() []Running) API {
	return API{Keeper: k, sources: sources}
}

// Part adds the events of missing cleanup to the daemon.
func (a API) Part() core.Part {
	return core.Part{
		Life: directory.Hooks{directory.Renamed: a.moveEvents},
		Load: a.loadAffected,
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewCleanupServiceHandler(a, options))
		},
	}
}

func (k *Keeper) loadAffected(ctx context.Context) error {
	open, err := k.Storage.DB.OpenEventsNamed(ctx, eventPrefix)
	for _, e := range open {
		k.affected.Store(e.Machine, true)
	}
	return err
}
