// Package inventories stores what this overlord's own machines report of their inventory, and answers questions about
// it. See internal/inventory/DESIGN.md.
package inventories

import (
	"context"
	"iter"
	"time"

	"golang.org/x/sync/semaphore"

	"dominion/internal/overlord/core"
	"dominion/internal/store"
)

// maxStoring limits the reports that wait for the store's writer, and so how long they can delay an order.
const maxStoring = 8

// Keeper is safe for concurrent use.
type Keeper struct {
	*core.Core
	bases   baseCache
	storing *semaphore.Weighted
}

// New returns a Keeper.
func New(co *core.Core) *Keeper { return &Keeper{Core: co, storing: semaphore.NewWeighted(maxStoring)} }

// database lists the methods of the store that this part uses.
type database interface {
	baseReader
	Inventories(ctx context.Context, machines []string) ([]store.Inventory, error)
	InventorySections(ctx context.Context, section string, machines []string) ([]store.InventorySection, error)
	InventoryChanges(
		ctx context.Context, machines []string, section string, fromMs, toMs int64,
	) iter.Seq2[store.InventoryChange, error]
	Update(ctx context.Context, fn func(tx *store.Tx) error) error
}

func (k *Keeper) db() database { return k.Storage.DB }

// Prune removes the changes that are older than the jobs which they may name.
func (k *Keeper) Prune(ctx context.Context, now time.Time) (err error) {
	keep := k.Config.Retention.ResultsFor()
	for more := keep > 0; more && err == nil; {
		var found bool
		err = k.db().Update(ctx, func(tx *store.Tx) (err error) {
			found, err = tx.PruneInventoryChanges(ctx, now.Add(-keep).UnixMilli())
			return err
		})
		more = err == nil && found
	}
	return err
}
