// Package presence notices machines that are away, are cloned, or refuse orders.
package presence

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"dominion/api/apipb"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
	"dominion/internal/store/meta"
)

// metaAlive holds the time of the overlord's last heartbeat, in Unix milliseconds.
var metaAlive = meta.NewKey[int64]("alive_ms", meta.Decimal, meta.Warn)

// aliveEvery bounds the error of "last seen" after the overlord was killed. Each round of an idle overlord is due.
const aliveEvery = core.IdlePause - time.Second

// Watcher stores when and why sessions end. It raises events about machines that are away, are
// cloned, or refuse orders.
type Watcher struct {
	*core.Core
	access *access.Control
	events *eventstore.Keeper
	jobs   *jobs.Manager

	after time.Duration
	began time.Time     // when machines could first connect
	open  []store.Event // about machines that are away or cloned; owned by Raise

	awaitsAbsent atomic.Bool // awaitsAbsent reports whether an offline machine will get an event unless it returns.

	asksRefusing sync.Mutex         // held while CheckRefusals runs
	showing      singleflight.Group // by session: see checkMachine

	mu      sync.Mutex
	unsaved map[string]bool // machines whose session's end is not stored yet
	alive   time.Time       // as stored
}

// New returns a Watcher. Load reads its state.
func New(co *core.Core, ac *access.Control, ek *eventstore.Keeper, jm *jobs.Manager) *Watcher {
	return &Watcher{Core: co, access: ac, events: ek, jobs: jm}
}

// Load reads when each machine was last seen. Sessions with no stored end died with the last process.
func (w *Watcher) Load(ctx context.Context) error {
	w.after, w.began, w.alive = w.Config.Presence.AwayAfter(), time.Now(), time.Now()
	alive, _, err := metaAlive.Get(ctx, w.Storage.DB) // zero at the first start
	if err != nil {
		return err
	}
	rows, err := w.Storage.DB.Minions(ctx, false)
	if err != nil {
		return err
	}
	if w.open, err = w.Storage.DB.OpenEventsOf(ctx, eventstore.OwnSource); err != nil {
		return err
	}
	w.Left(w.Fleet.Restore(rows, alive, w.open)...)
	return nil
}

// Left queues the end of the machines' sessions for Save.
func (w *Watcher) Left(names ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.unsaved == nil {
		w.unsaved = make(map[string]bool)
	}
	for _, name := range names {
		w.unsaved[name] = true
	}
}

// Save stores the queued ends of sessions and the overlord's heartbeat in one transaction.
func (w *Watcher) Save(ctx context.Context) error {
	_, up := w.Fleet.Count()
	w.mu.Lock()
	due := len(w.unsaved) > 0 || up > 0 && time.Since(w.alive) >= aliveEvery
	w.mu.Unlock()
	if !due {
		return nil
	}
	return w.write(ctx)
}

func (w *Watcher) write(ctx context.Context) error {
	now := time.Now()
	w.mu.Lock()
	names := slices.Collect(maps.Keys(w.unsaved))
	w.unsaved, w.alive = nil, now
	w.mu.Unlock()
	err := w.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		if len(names) == 0 {
			tx.MarkRoutine()
		}
		for _, name := range names {
			if m, ok := w.Fleet.State(name); ok && m.Session == nil {
				if err := w.storeUnsupported(ctx, tx, name, m); err != nil {
					return err
				}
				if err := tx.MinionLeft(ctx, name, m.Since, m.Reason); err != nil {
					return err
				}
			}
		}
		return metaAlive.Set(ctx, tx, apipb.Millis(now))
	})
	if err != nil {
		w.Left(names...)
	}
	return err
}

// Stop stores the moment at which the overlord ends its sessions. It waits for a second at most.
func (w *Watcher) Stop(ctx context.Context) {
	if w.Storage.Problem() != "" {
		return
	}
	ctx, done := context.WithTimeout(ctx, time.Second)
	w.Background.Go(func() {
		defer done()
		if err := w.write(ctx); err != nil {
			w.Log.Debug("cannot store which machines are online", "error", err)
		}
	})
	<-ctx.Done()
}
