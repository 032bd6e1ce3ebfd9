package scheduler

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
	"dominion/internal/work/schedules"
)

// Limits on the bytes of the results that wait in the store.
const (
	maxWaitingOutputs = 64 << 20  // Further results lose their outputs.
	maxWaiting        = 256 << 20 // Further results stay with their machines.
)

// ledger records the runs. It reads the plan, and never changes it.
type ledger struct {
	*core.Core
	Parts
	plan *atomic.Pointer[plan]
	save func(context.Context) error // save stores the books and the deferred failures.

	arrived atomic.Bool                          // arrived reports whether the store may have unseen results.
	waiting atomic.Int64                         // waiting estimates the bytes of the results in the store.
	metrics atomic.Pointer[map[string]*measured] // metrics is by the name of the schedule.

	// Keeper.writing guards the following fields, and is held to replace a book.
	written   *written
	deferred  map[string]failure // deferred is tree.Deferred.
	deferrals int                // deferrals counts the changes of deferred.

	mu         sync.Mutex              // mu comes after Keeper.mu, and is never held across the store.
	reported   usedTable               // reported caches the marks of the histories.
	begun      map[problemKey]begunRun // begun has each machine's last run, while that lacks its result.
	unfinished map[problemKey]*unfinishedRun
}

func newLedger(k *Keeper) *ledger {
	return &ledger{
		Core: k.Core, Parts: k.Parts, plan: &k.plan, save: k.save, written: &k.written,
		deferred: make(map[string]failure), reported: make(usedTable),
		begun: make(map[problemKey]begunRun), unfinished: make(map[problemKey]*unfinishedRun),
	}
}

func (l *ledger) load(ctx context.Context) error {
	l.arrived.Store(true)
	histories, err := metaHistory.All(ctx, l.Storage.DB)
	for _, h := range histories {
		l.cacheHistory(&h)
	}
	return errors.Join(err, l.loadProblems(ctx), l.loadOpenRuns(ctx))
}

// settle makes jobs and events. A sub-overlord leaves that to the top, except for missing cleanup.
func (l *ledger) settle(ctx context.Context) (err error) {
	if l.Parent == nil {
		err = errors.Join(l.settleRuns(ctx), l.closeVoidProblems(ctx), l.raiseDeferred(ctx))
	}
	return errors.Join(err, l.reportUnfinished(ctx))
}

func (l *ledger) storeReport(ctx context.Context, in *intake) error {
	if l.waiting.Load() > maxWaiting {
		return call.Errorf(call.Unavailable, "too many results of scheduled runs are queued on this overlord")
	}
	for i := range in.results {
		if l.waiting.Load() > maxWaitingOutputs {
			in.results[i].DropOutput()
		}
		l.waiting.Add(int64(in.results[i].Size()))
	}

	defer l.arrived.Store(true)
	ctx = context.WithoutCancel(ctx) // The cache must learn the outcome.
	if err := l.Storage.DB.Update(ctx, func(tx *store.Tx) error { return in.write(ctx, tx) }); err != nil {
		return err
	}
	if in.lastEvent > 0 {
		l.Events.Stored(in.lastEvent)
	}

	for _, h := range in.histories {
		l.cacheHistory(h)
	}
	return nil
}

// takeUnseen reads waiting results, if there may be any.
func (l *ledger) takeUnseen(ctx context.Context, size int) ([]schedules.Run, error) {
	if !l.arrived.Swap(false) {
		return nil, nil
	}
	runs, err := l.Storage.DB.UnseenRuns(ctx, size)
	total, unknown := l.Storage.DB.SizeOfRuns(ctx)
	if l.waiting.Store(total); len(runs) > 0 || err != nil {
		l.arrived.Store(true)
	}
	return runs, errors.Join(err, unknown)
}
