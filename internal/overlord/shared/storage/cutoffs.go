package storage

import (
	"context"
	"time"

	"dominion/internal/store"
	"dominion/internal/store/meta"
)

// metaRenewsSince holds the first start of a release that renews expired certificates and leases, in Unix milliseconds.
var metaRenewsSince = meta.NewKey[int64]("renews_since_ms", meta.Decimal, meta.Warn)

// loadRenewsSince reads the time of the upgrade, or stores that it is now.
func (k *Storage) loadRenewsSince(ctx context.Context) error {
	stored, isStored, err := metaRenewsSince.Get(ctx, k.DB)
	if err != nil || isStored {
		k.RenewsSince = time.UnixMilli(stored)
		return err
	}

	k.RenewsSince = time.Now()
	if k.LogSize() == 0 { // A new store has nothing that has expired, and its host's clock may not be set yet.
		k.RenewsSince = time.UnixMilli(0)
	}
	save := func(tx *store.Tx) error { return metaRenewsSince.Set(ctx, tx, k.RenewsSince.UnixMilli()) }
	if err := k.DB.Update(ctx, save); err != nil { // The overlord must start on a full disk too.
		k.log.Warn("cannot store the time of the upgrade; the next start tries again", "error", err)
	}
	return nil
}
