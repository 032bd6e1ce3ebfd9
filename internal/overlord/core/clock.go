package core

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dominion/internal/store"
	"dominion/internal/wallclock"
)

// A clock that is wrong for seconds must cost nothing that cannot be made again. So
// certificates are renewed by whatever the clock shows, and again when it shows something
// else; but what is removed because of its age asks mayRemove.

// metaClock is the store's name for what the next process has to know of the clock, in JSON.
// Hosts that share a store share it.
const metaClock = "clock"

// OpenClock begins to watch this host's clock, with what the process before it has left.
func (co *Core) OpenClock(ctx context.Context) error {
	mark := wallclock.Mark{Seen: co.Storage.Recorded} // of an older program there is no more
	text, err := co.Storage.DB.Meta(ctx, metaClock)
	if err == nil {
		err = json.Unmarshal([]byte(text), &mark)
	}
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return fmt.Errorf("read what is known of the clock: %w", err)
	}
	co.Clock = wallclock.New(wallclock.Of(time.Now), mark)
	return nil
}

// TrustedTime returns the time by which something may be removed for good because of its age;
// not sure: nothing may, since the clock is in doubt.
func (co *Core) TrustedTime() (now time.Time, sure bool) { return co.Clock.Look() }

// MarkClock keeps what the next process has to know.
func (co *Core) MarkClock(ctx context.Context) {
	text, err := json.Marshal(co.Clock.Mark())
	if err == nil {
		err = co.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.SetMeta(ctx, metaClock, string(text)) })
	}
	if err != nil && ctx.Err() == nil {
		co.Log.Debug("not stored what is known of the clock; it is tried again", "error", err)
	}
}
