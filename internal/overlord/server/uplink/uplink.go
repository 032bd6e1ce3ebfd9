// Package uplink implements an overlord's role as a sub-overlord, and serves the sub-overlords below it.
package uplink

import (
	"sync"

	"golang.org/x/sync/semaphore"

	"dominion/internal/overlord/lifecycle/certs"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/rosterapprovals"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/orders/terminals"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/siterecords"
)

// Link connects this overlord to its parent, and passes the requests of sub-overlords on to it.
type Link struct {
	*core.Core
	Parts

	relayed relayLimit
	taking  *semaphore.Weighted // orders of the parent that are being read
	refused chan struct{}       // capacity 1: the parent has refused the certificate

	renewing sync.Mutex // held while certificates are requested and saved
	adopting sync.Mutex // held while a revocation list is taken from the agent

	lists unstoredstops.Queue
}

// Parts are the components that serve a parent's requests. All are required.
type Parts struct {
	Rosters   *rosterapprovals.Keeper
	Access    *access.Control
	Certs     *certs.Manager
	Events    *eventstore.Keeper
	Files     *files.Service
	Hosts     *standbyhosts.Host
	Jobs      *jobs.Manager
	Methods   *methods.Catalogue
	Records   *siterecords.Keeper
	Routes    *routes.Router
	Rules     *sharedrules.Keeper
	Schedules *scheduler.Keeper
	Streams   *terminals.Service
}

// New returns a Link. An overlord without a parent needs one too.
func New(co *core.Core, parts Parts) *Link {
	return &Link{Core: co, Parts: parts, taking: semaphore.NewWeighted(maxTaking), refused: make(chan struct{}, 1)}
}
