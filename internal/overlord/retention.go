package overlord

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/store"
)

// soon is, at most, the time from the start to the first look: machines come back then.
const soon = 5 * time.Minute

// retain removes what the configuration does not keep, until ctx ends. By a clock that is
// years ahead all is too old: nothing goes while it is in doubt.
func (o *Overlord) retain(ctx context.Context) {
	c, db := o.Config.Retention, o.Storage.DB
	pruner := db.Pruner(store.Retention{Jobs: c.ResultsFor(), Records: time.Duration(c.Audit), RecordSize: int64(c.AuditSize)})
	next := time.NewTimer(min(soon, c.Every()))
	defer next.Stop()
	for told := ""; ; next.Reset(c.Every()) {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		now, sure := o.TrustedTime()
		if !sure {
			o.Log.Debug("nothing removed because of its age: the clock is in doubt")
			continue
		}
		if db.Problem() != "" {
			continue // which was told
		}
		did, err := pruner.RunAt(ctx, now)
		if did != (store.Pruned{}) {
			o.Log.Info("removed what is not kept any more", "jobs", did.Jobs, "audit_records", did.Records, "certificates", did.Certs)
		}
		switch {
		case err == nil:
			told = ""
		case ctx.Err() != nil, call.CodeOf(err) == call.Unavailable: // the store says so itself
		case err.Error() != told:
			told = err.Error()
			o.Log.Error("what is too old was not removed", "error", err)
		}
	}
}
