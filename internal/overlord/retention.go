package overlord

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/store"
)

// soon is the longest delay before the first pruning. The delay lets machines reconnect first.
const soon = 5 * time.Minute

// pruneLoop prunes the store by the retention settings until ctx ends. It removes nothing while the clock is
// in doubt, because a clock that is years ahead makes everything look too old.
func (o *Overlord) pruneLoop(ctx context.Context) {
	c, db := o.Config.Retention, o.Storage.DB
	pruner := db.Pruner(store.Retention{Jobs: c.ResultsFor(), Records: time.Duration(c.Audit), RecordSize: int64(c.AuditSize)})
	next := time.NewTimer(min(soon, c.PruneInterval()))
	defer next.Stop()
	for told := ""; ; next.Reset(c.PruneInterval()) {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		now, sure := o.TrustedTime()
		if !sure {
			o.Log.Debug("nothing pruned by age: the clock may be wrong")
			continue
		}
		if db.Problem() != "" {
			continue // already reported
		}
		did, err := pruner.RunAt(ctx, now)
		if err == nil {
			err = o.targets.Inventories.Prune(ctx, now)
		}
		if did != (store.Pruned{}) {
			o.Log.Info("pruned old data", "jobs", did.Jobs, "audit_records", did.Records, "certificates", did.Certs)
		}
		switch {
		case err == nil:
			told = ""
		case ctx.Err() != nil, call.CodeOf(err) == call.Unavailable: // the store reports its own outage
		case err.Error() != told:
			told = err.Error()
			o.Log.Error("old data not pruned", "error", err)
		}
	}
}
