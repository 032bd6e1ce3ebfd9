package overlord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dominion/internal/pki"
	"dominion/internal/store"
	"dominion/internal/wallclock"
)

// A clock that is wrong for seconds must cost nothing that cannot be made again. So
// certificates are renewed by whatever the clock shows, and again when it shows something
// else; but what is removed because of its age asks mayRemove.

// metaClock is the store's name for what the next process has to know of the clock, in JSON.
// Hosts that share a store share it.
const metaClock = "clock"

// openClock begins to watch this host's clock, with what the process before it has left.
func (o *Overlord) openClock(ctx context.Context) error {
	mark := wallclock.Mark{Seen: o.storage.recorded} // of an older program there is no more
	text, err := o.storage.db.Meta(ctx, metaClock)
	if err == nil {
		err = json.Unmarshal([]byte(text), &mark)
	}
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return fmt.Errorf("read what is known of the clock: %w", err)
	}
	o.clock = wallclock.New(wallclock.Of(time.Now), mark)
	return nil
}

// mayRemove returns the time by which something may be removed for good because of its age;
// not sure: nothing may, since the clock is in doubt.
func (o *Overlord) mayRemove() (now time.Time, sure bool) { return o.clock.Look() }

// markClock keeps what the next process has to know.
func (o *Overlord) markClock(ctx context.Context) {
	text, err := json.Marshal(o.clock.Mark())
	if err == nil {
		err = o.storage.db.Update(ctx, func(tx *store.Tx) error { return tx.SetMeta(ctx, metaClock, string(text)) })
	}
	if err != nil && ctx.Err() == nil {
		o.log.Debug("not stored what is known of the clock; it is tried again", "error", err)
	}
}

// byClock does what depends on the clock; of one goroutine.
type byClock struct {
	o     *Overlord
	tried time.Time // to renew, without success
}

// renewPause is the time between two tries to renew certificates that are due.
const renewPause = time.Minute

// look notices within seconds that the clock was set, and does at once what is due by it.
func (c *byClock) look(ctx context.Context) {
	o := c.o
	now, sure := o.clock.Look()
	if by := o.clock.Jumped(); by != 0 {
		o.log.Warn("the clock jumped, or this overlord was down for long: should the clock be wrong, set it right; for a day nothing is removed because of its age, no results, records or events, and no entry of the revocation list",
			"by", by.Round(time.Second).String(), "clock", now.UTC().Format(time.RFC3339))
		o.markClock(ctx)
		o.unlisted.Store(true)
	}
	if o.keys.root != nil && (o.keys.due(now) || !c.tried.IsZero()) && time.Since(c.tried) >= renewPause {
		c.renew(ctx, now)
		o.watchEnds(ctx, now)
	}
	if sure { // else all machines would lose their sessions by a wrong clock
		o.cutExpired(now)
		o.cutLapsed(ctx, now)
	}
}

// renew renews this overlord's own certificates, as far as that is due.
func (c *byClock) renew(ctx context.Context, now time.Time) {
	c.tried = time.Time{}
	err := c.o.keys.renew(now)
	if err == nil {
		err = c.o.keepIssuers(ctx)
	}
	if err != nil {
		c.tried = time.Now()
		c.o.log.Error("own certificates not renewed", "error", err)
		return // a new issuing CA signs nobody until the store names it
	}
	c.o.registrar.SetIssuing(c.o.keys.issuing.Load())
}

// relist completes the revocation list when a clock may have shortened it.
func (c *byClock) relist(ctx context.Context) {
	if !c.o.unlisted.Swap(false) {
		return
	}
	if err := c.o.registrar.Relist(ctx); err != nil && ctx.Err() == nil {
		c.o.unlisted.Store(true)
		c.o.log.Warn("revocation list not compared with the store; it is tried again", "error", err)
	}
}

// due reports whether one of the overlord's own certificates is to be renewed, or the root.
func (k *keys) due(now time.Time) bool {
	op := k.opCert.Load() // nil where the root's key is not
	return k.root != nil && pki.Due(k.newestRoot(), now) || pki.Due(k.issuing.Load().Cert, now) || pki.Due(k.server.Load().Leaf, now) || op != nil && pki.Due(op, now)
}
