package inventories

import (
	"context"
	"iter"

	"dominion/internal/store"
)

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
