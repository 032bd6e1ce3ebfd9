// Package certs grants and renews certificates, puts revocations in force, and warns of certificates that expire.
package certs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/lifecycle/removal"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/siterecords"
)

// Manager renews the overlord's certificates, watches those of others, and puts revocations in force.
// It serves dominion.v1.AdminService.
type Manager struct {
	*core.Core
	Parts

	// Removals decides what a revocation takes away.
	Removals *removal.Remover

	ends        atomic.Pointer[ends] // nil before the first ReadEnds
	unlisted    atomic.Bool          // the revocation list may lack certificates that the store marks as revoked
	lists       listSender
	siteLists   listSender
	renewFailed time.Time // owned by the caller of CheckClock and RenewOwn

	// membership is held while the fleet follows the store. A name that is dropped late would cut off its successor.
	membership sync.Mutex
}

// Parts are the parts of the overlord that a grant or a revocation affects. All are required.
type Parts struct {
	Access    *access.Control
	Events    *eventstore.Keeper
	Hosts     overlordHosts
	Jobs      *jobs.Manager
	Methods   *methods.Catalogue
	Records   *siterecords.Keeper
	Routes    *routes.Router
	Rules     *sharedrules.Keeper
	Schedules *scheduler.Keeper

	// OnOperatorRemoved runs after dominion operator remove.
	OnOperatorRemoved func(ctx context.Context, name string)
}

// overlordHosts are the hosts of this overlord. *standbyhosts.Host is the real one.
type overlordHosts interface {
	FindHosted() []string
	InstallPB() *apipb.Install
	StoreIssuers(context.Context) error
	SaveRevocations()
}

// New returns a Manager.
func New(co *core.Core, parts Parts) *Manager {
	cm := &Manager{Core: co, Parts: parts}
	cm.Removals = removal.New(co, removal.Parts{
		Access: parts.Access, Jobs: parts.Jobs, Revocations: cm, Routes: parts.Routes, Rules: parts.Rules,
		Records: parts.Records, Schedules: parts.Schedules, Hosts: parts.Hosts, OnOperatorRemoved: parts.OnOperatorRemoved,
	})
	co.Metrics.MustRegister(endCollector{cm})
	return cm
}
