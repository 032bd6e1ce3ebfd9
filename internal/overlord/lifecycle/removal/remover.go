// Package removal revokes and removes machines, sub-overlords and operators. DESIGN.md has the steps.
package removal

import (
	"context"

	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/siterecords"
	"dominion/internal/trust/pki"
)

// Remover serves dominion.v1.RemovalService, and the revocations of AdminService.
type Remover struct {
	*core.Core
	Parts
}

// Parts are the parts of the overlord that a removal asks or affects. All are required.
type Parts struct {
	Access      *access.Control
	Hosts       overlordHosts
	Jobs        *jobs.Manager
	Records     *siterecords.Keeper
	Revocations revocations
	Routes      *routes.Router
	Rules       *sharedrules.Keeper
	Schedules   *scheduler.Keeper

	// OnOperatorRemoved runs after dominion operator remove.
	OnOperatorRemoved func(ctx context.Context, name string)
}

// overlordHosts knows the machines on the overlord's own hosts. *standbyhosts.Host is the real one.
type overlordHosts interface{ FindHosted() []string }

// revocations puts revocations in force. *certs.Manager is the real one.
type revocations interface {
	CutRevoked()
	DropRevoked([]pki.Identity)
}

// New returns a Remover.
func New(co *core.Core, parts Parts) *Remover { return &Remover{Core: co, Parts: parts} }
