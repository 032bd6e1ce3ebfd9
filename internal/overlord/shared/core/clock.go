package core

import (
	"context"
	"fmt"
	"time"

	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/sys/wallclock"
)

// A clock that is briefly wrong must not destroy anything irreplaceable. Certificates are renewed by any
// clock, and again once it is corrected. Code that removes data because of its age must use TrustedTime.

// metaClock holds the state of the clock. Hosts that share a store share it.
var metaClock = meta.NewKey[wallclock.Mark]("clock", meta.JSON, meta.Fail)

// OpenClock starts to watch this host's clock from the mark that the previous process stored.
func (co *Core) OpenClock(ctx context.Context) error {
	mark, found, err := metaClock.Get(ctx, co.Storage.DB)
	if err != nil {
		return fmt.Errorf("read the saved state of the clock: %w", err)
	}
	if !found {
		mark.Seen = co.Storage.Recorded // the fallback for older stores, which have no mark
	}
	co.Clock = wallclock.New(wallclock.Of(time.Now), mark)
	return nil
}

// TrustedTime returns the time by which to judge age. If sure is false, the clock is in doubt and nothing
// may be removed because of its age.
func (co *Core) TrustedTime() (now time.Time, sure bool) { return co.Clock.Look() }

// MarkClock stores the state of the clock for the next process.
func (co *Core) MarkClock(ctx context.Context) {
	mark := co.Clock.Mark()
	err := co.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		tx.MarkRoutine()
		return metaClock.Set(ctx, tx, mark)
	})
	if err != nil && ctx.Err() == nil {
		co.Log.Debug("cannot store the state of the clock; trying again", "error", err)
	}
}
