// Package retention deletes what the retention settings do not keep, and frees a full disk.
package retention

import (
	"context"
	"errors"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/targeting/inventories"
	"dominion/internal/store"
	"dominion/internal/sys/wallclock"
)

const (
	// FirstDelay is the longest delay before the first pruning. The delay lets machines reconnect first.
	FirstDelay = 5 * time.Minute
	// checkDiskEvery is the pause between two attempts to free a full disk.
	checkDiskEvery = 3 * time.Second
)

// Cleaner deletes what the retention settings do not keep. Only one goroutine may use it.
type Cleaner struct {
	*core.Core
	files       *files.Service
	inventories *inventories.Keeper
	pruner      func() *store.Pruner // pruner makes it at the first call, when the store is open.

	clockStored  time.Time // clockStored is the last time at which the store had room for the state of the clock.
	loggedError  string    // loggedError is the text of the last failure, until a run succeeds.
	loggedAdvice string    // loggedAdvice is what the log has advised since the disk became full.
	isShrinkDue  bool      // isShrinkDue is set while a reader has kept the store from freeing all that it can.
}

// New returns a Cleaner.
func New(co *core.Core, f *files.Service, ik *inventories.Keeper) *Cleaner {
	pruner := sync.OnceValue(func() *store.Pruner {
		keep := co.Config.Retention
		return co.Storage.DB.Pruner(store.Retention{
			Jobs: keep.ResultsFor(), Records: time.Duration(keep.Audit), RecordSize: int64(keep.AuditSize),
		})
	})
	return &Cleaner{Core: co, files: f, inventories: ik, pruner: pruner, clockStored: time.Now()}
}

// Part adds pruning to the daemon.
func (c *Cleaner) Part() core.Part {
	return core.Part{
		Run:   c.Run,
		Tasks: []*core.Task{core.Every(10*time.Minute, "store the state of the clock", core.NeverFails(c.MarkClock))},
	}
}

// Run prunes the store by the retention settings until ctx ends, and at once when its disk is full.
func (c *Cleaner) Run(ctx context.Context) {
	keep, db := c.Config.Retention, c.Storage.DB
	c.clockStored = time.Now() // This host may have stood by for long.
	delay := min(FirstDelay, PruneInterval(keep))
	if db.IsDiskCrowded() { // The administrator may have lowered the settings for this start.
		delay = min(delay, checkDiskEvery)
	}
	next := time.NewTimer(delay)
	defer next.Stop()
	look := c.FollowChanges(ctx, checkDiskEvery)

	for {
		select {
		case <-ctx.Done():
			return
		case <-look:
		case <-next.C:
			if db.Problem() == "" { // A problem is reported already.
				c.logFailure(ctx, c.prune(ctx))
			}
			next.Reset(PruneInterval(keep))
		}
		c.FreeFullDisk(ctx)
	}
}

// prune is the regular run. It leaves a full disk to FreeFullDisk.
func (c *Cleaner) prune(ctx context.Context) error {
	db := c.Storage.DB
	err := c.pruneByAge(ctx)
	if err != nil || !db.IsDiskCrowded() || db.DiskProblem() != "" {
		return err
	}
	return c.shrink(ctx)
}

// shrink gives the store's unused space back to the disk. If a reader is in the way, FreeFullDisk tries again.
func (c *Cleaner) shrink(ctx context.Context) error {
	err := c.Storage.DB.Shrink(ctx)
	c.isShrinkDue = errors.Is(err, store.ErrBeingRead)
	if c.isShrinkDue {
		return nil
	}
	return err
}

// pruneByAge removes nothing while the clock is in doubt, because a clock that is years ahead makes everything look
// too old.
func (c *Cleaner) pruneByAge(ctx context.Context) error {
	now, sure := c.TrustedTime()
	if !sure {
		c.Log.Debug("not pruning old data, because the clock may be wrong")
		return nil
	}

	did, err := c.pruner().RunAt(ctx, now)
	if did != (store.Pruned{}) {
		c.Log.Info("pruned old data", "jobs", did.Jobs, "audit_records", did.Records, "certificates", did.Certs)
	}
	if err != nil || c.Storage.DB.DiskProblem() != "" { // Inventories get no room from the reserve.
		return err
	}
	return c.inventories.Prune(ctx, now)
}

// FreeFullDisk does nothing unless the store's disk is full, or a reader was in the way of the last attempt. Cached
// files go first, since they can be sent again.
func (c *Cleaner) FreeFullDisk(ctx context.Context) {
	db := c.Storage.DB
	if db.DiskProblem() == "" {
		c.loggedAdvice = ""
		c.clockStored = time.Now()
		if c.isShrinkDue {
			c.logFailure(ctx, c.shrink(ctx))
		}
		return
	}

	c.files.DropCacheIfFull(ctx)
	pruneErr := c.pruneByAge(ctx)
	shrinkErr := c.shrink(ctx)
	if call.CodeOf(pruneErr) == call.Unavailable { // It must not hide the other error.
		pruneErr = nil
	}
	c.logFailure(ctx, errors.Join(pruneErr, shrinkErr))

	c.storeClock(ctx)
	if db.DiskProblem() == "" || c.isShrinkDue || ctx.Err() != nil {
		return
	}
	if advice := c.adviseOnFullDisk(); advice != c.loggedAdvice {
		c.loggedAdvice = advice
		c.Log.Error("the disk is full, and the overlord has nothing left that it can delete", "next", advice)
	}
}

// storeClock is the write that shows whether the store has room again. Twice a day it may use the reserve: a start
// that finds an old state doubts the clock, and so would delete nothing by age.
func (c *Cleaner) storeClock(ctx context.Context) {
	if time.Since(c.clockStored) > wallclock.Rest/2 {
		c.clockStored = time.Now()
		ctx = store.Important(ctx)
	}
	c.MarkClock(ctx)
}

func (c *Cleaner) adviseOnFullDisk() string {
	if c.Storage.AuditProblem() != "" {
		return "free some space; nothing is deleted while the audit log has a problem"
	}
	if _, sure := c.TrustedTime(); !sure {
		return "free some space, or lower retention.outputs in overlord.yaml and restart the overlord; " +
			"nothing is deleted by age for a day, because the clock may be wrong"
	}
	return "free some space, for example by moving old backups away, or lower retention.outputs, retention.results " +
		"or retention.audit in overlord.yaml and restart the overlord; never delete store.db-wal"
}

func (c *Cleaner) logFailure(ctx context.Context, err error) {
	switch {
	case err == nil:
		c.loggedError = ""
	case ctx.Err() != nil, call.CodeOf(err) == call.Unavailable: // the store reports its own outage
	case err.Error() != c.loggedError:
		c.loggedError = err.Error()
		c.Log.Error("cannot prune old data", "error", err)
	}
}

// PruneInterval returns the interval between two prunings.
func PruneInterval(keep settings.RetentionConfig) time.Duration {
	every := time.Hour
	if r := keep.ResultsFor(); r > 0 { // Audit is never shorter
		every = min(every, r/10)
	}
	return max(every, time.Second)
}
