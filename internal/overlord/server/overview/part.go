// Package overview lists, pings and resolves this overlord's machines, sets their addresses, and receives their facts.
// It also gathers dominion status from all parts, and joins those that serve dominion.v1.FleetService.
package overview

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/delegation"
	"dominion/internal/overlord/lifecycle/maintenance"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/wire/session"
)

// Parts are the parts of the overlord that an API uses. All are required.
type Parts struct {
	Access      *access.Control
	Maintenance *maintenance.Service
	Jobs        *jobs.Manager
	Reporter    *Reporter
	Routes      *routes.Router
	Targets     *targets.Resolver

	// AwaitTop returns when the top has the changes of this overlord, or cannot be reached.
	AwaitTop func(context.Context) (isConfirmed bool)
	// WakeDialer makes the overlord dial the machines whose address has changed.
	WakeDialer func()
}

// API serves the methods of dominion.v1.FleetService that are about machines.
type API struct {
	*core.Core
	Parts
}

// New returns an API.
func New(co *core.Core, parts Parts) *API {
	return &API{Core: co, Parts: parts}
}

// fleetService is the whole of dominion.v1.FleetService.
type fleetService struct {
	*API
	*Reporter
	*jobs.Manager
	*targets.Resolver
}

const maxWithMap = serving.MaxRequest + delegation.MaxFile

// Part adds the fleet service to the daemon, and what machines say of themselves.
func (a *API) Part() core.Part {
	return core.Part{
		Arrived: a.refreshFacts,
		FromMachines: []session.Route{
			session.HandleReport(session.MethodFacts, a.receiveFacts),
			session.Handle(session.MethodInventory, a.receiveInventory),
		},
		FromParent: []session.Route{core.AnswerParent(session.MethodSettle, a.settleForParent)},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			whole := fleetService{API: a, Reporter: a.Reporter, Manager: a.Jobs, Resolver: a.Targets}
			mux.Handle(apipbconnect.NewFleetServiceHandler(whole, options, connect.WithReadMaxBytes(maxWithMap)))
			mux.Handle(apipbconnect.NewGroupServiceHandler(a.Targets, options))
			mux.Handle(apipbconnect.NewOwnerServiceHandler(a.Targets, options))
		},
	}
}
