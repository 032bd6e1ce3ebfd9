// Package inventories stores what this overlord's own machines report of their inventory, and answers questions about
// it. See internal/machine/inventory/DESIGN.md.
package inventories

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
)

// maxStoring limits the reports that wait for the store's writer, and so how long they can delay an order.
const maxStoring = 8

// Keeper is safe for concurrent use.
type Keeper struct {
	*core.Core
	bases   baseCache
	storing *semaphore.Weighted

	security securityCache
}

// New returns a Keeper.
func New(co *core.Core) *Keeper {
	k := &Keeper{Core: co, storing: semaphore.NewWeighted(maxStoring)}
	k.security.wanted = make(chan chan struct{})
	return k
}

// Part adds the metrics of security updates to the daemon.
func (k *Keeper) Part() core.Part {
	return core.Part{Run: k.serveSecurityReads, Collect: k.collectMetrics}
}

// Prune removes the changes that are older than the jobs which they may name.
func (k *Keeper) Prune(ctx context.Context, now time.Time) (err error) {
	keep := k.Config.Retention.ResultsFor()
	for more := keep > 0; more && err == nil; {
		var found bool
		err = k.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
			found, err = tx.PruneInventoryChanges(ctx, now.Add(-keep).UnixMilli())
			if !found {
				tx.MarkRoutine()
			}
			return err
		})
		more = err == nil && found
	}
	return err
}
