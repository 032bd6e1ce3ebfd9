// Package recovery sees to it that a restore undoes no refusal. It has the machines witness each change, takes their
// signed revocation lists back, and lets root end the hold into which package storage puts a restored store.
package recovery

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"dominion/internal/overlord/lifecycle/certs"
	"dominion/internal/overlord/lifecycle/presence"
	"dominion/internal/overlord/lifecycle/provisioning"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/server/standbyhosts"
	"dominion/internal/overlord/server/uplink"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/siterecords"
	"dominion/internal/wire/session"
)

// ErrRestored ends a daemon that learns of a restore while it has work open. It starts again on hold.
var ErrRestored = errors.New("the store was restored from a backup")

// Parts are the parts of the overlord that a Service uses.
type Parts struct {
	Access   *access.Control
	Certs    *certs.Manager
	Hosts    *standbyhosts.Host
	Jobs     *jobs.Manager
	Nodes    *provisioning.Service
	Presence *presence.Watcher
	Records  *siterecords.Keeper
	Tree     *uplink.Link
}

// Service serves dominion.v1.RecoveryService.
type Service struct {
	*core.Core
	Parts

	asking     *semaphore.Weighted // It limits the machines that are asked for their lists at a time.
	asked      sync.Map            // It is the set of sessions that are being asked.
	confirming sync.Mutex          // It is held by the one request that may end the hold.
	uniting    sync.Mutex          // It is held while the returned entries are stored.

	witnesses witnesses
	recaller  *delivery.Sender

	mu      sync.Mutex
	heard   map[string]bool // These machines hold no revocation that this overlord lacks.
	highest uint64          // It is the highest number of a returned list.
	judged  time.Time       // MustRestart has decided about the hold that began then.
	restart bool            // It is that decision.

	recalled map[string]storage.Change // recalled has the notes that machines have returned, by hash. mu guards it.
}

// New returns a Service.
func New(co *core.Core, parts Parts) *Service {
	sv := &Service{Core: co, Parts: parts, asking: semaphore.NewWeighted(maxAsking), heard: map[string]bool{}}
	sv.witnesses.bySession = make(map[*session.Session]*witness)
	sv.recalled = make(map[string]storage.Change)
	sv.recaller = sv.newRecaller()
	return sv
}

// Run stores what is learnt about a restore, until ctx ends. It returns ErrRestored if a hold begins while work
// is open: a new start is the one way to stop every kind of work at once.
func (sv *Service) Run(ctx context.Context) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	save := func(ctx context.Context) error {
		restart := sv.MustRestart() // first, so that the hold which asks for it gets stored
		if notSaved := sv.Storage.SaveRestore(ctx); notSaved != nil {
			return fmt.Errorf("store the state of the restore: %w", notSaved)
		}
		if restart {
			err = ErrRestored
			defer stop()
		}
		return sv.uniteLists(ctx)
	}
	sv.RunTasks(ctx, core.OnChange("store what is known about a restore", save).AlsoOn(sv.Storage.RestoreChanged))
	return err
}
