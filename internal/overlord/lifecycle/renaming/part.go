// Package renaming gives an enrolled machine another name. DESIGN.md has the steps.
package renaming

import (
	"time"

	"golang.org/x/sync/semaphore"

	"dominion/internal/overlord/lifecycle/removal"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/wire/session"
)

// Renamer grants the new name of a machine, and removes the old one.
type Renamer struct {
	*core.Core
	Parts

	turn     *semaphore.Weighted  // turn is held for each step of a rename, which may wait for the parent.
	failedAt map[string]time.Time // failedAt is by job.
}

// Parts are the parts of the overlord that a rename asks or affects. All are required.
type Parts struct {
	Access    *access.Control
	Jobs      *jobs.Manager
	Removals  *removal.Remover
	Routes    *routes.Router
	Schedules *scheduler.Keeper
}

// New returns a Renamer.
func New(co *core.Core, parts Parts) *Renamer {
	return &Renamer{Core: co, Parts: parts, turn: semaphore.NewWeighted(1), failedAt: make(map[string]time.Time)}
}

// Part adds renaming to the daemon.
func (rn *Renamer) Part() core.Part {
	return core.Part{
		Notices:        rn.listNotices,
		RestoreEffects: rn.listRestoredRenames,
		Tasks:          []*core.Task{core.OnChange("finish renames", rn.FinishRenames)},
		FromMachines:   []session.Route{session.Handle(session.MethodRename, rn.Rename)},
	}
}
