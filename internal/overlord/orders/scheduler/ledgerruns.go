package scheduler

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/work/schedules"
)

const (
	reportTime = 2 * time.Minute  // A machine has so long to report, after its timeout or a start of the overlord.
	quietTime  = 30 * time.Second // A run stays open while results arrive at shorter intervals.
	maxOpen    = 1000             // A schedule opens no further runs by the clock.
	maxShown   = 20               // So many closed runs keep their summary.
	settleSize = 4 << 20          // One call of Tend takes so many bytes of results.
	settleRuns = 20               // It also closes so many runs of a schedule, since other writes wait.
)

func (l *ledger) loadOpenRuns(ctx context.Context) error {
	for _, e := range l.plan.Load().entries {
		b := e.copyBook()
		for i, r := range b.Open {
			results, err := l.Storage.DB.SeenRuns(ctx, e.ID, r.Slot)
			if err != nil {
				return err
			}
			b.Open[i].begin().add(results)
		}
		e.book.Store(b)
	}
	return nil
}

// settleRuns takes the new results, and closes the runs that are complete or overdue.
func (l *ledger) settleRuns(ctx context.Context) error {
	results, err := l.takeUnseen(ctx, settleSize)
	for err == nil && len(results) > 0 {
		n := 1
		for n < len(results) && results[n].Schedule == results[0].Schedule && results[n].Slot.Equal(results[0].Slot) {
			n++
		}
		results, err = results[n:], l.takeResults(ctx, results[:n])
	}
	now, sure := l.TrustedTime()
	for _, e := range l.plan.Load().entries {
		if sure && e.State == active {
			err = errors.Join(err, l.openDue(ctx, e, now))
		}
		due := slices.DeleteFunc(e.copyBook().Open, func(r run) bool {
			return len(r.awaited) > 0 && (now.Sub(r.Slot) < e.Spread+e.Timeout+reportTime ||
				time.Since(l.Started) < reportTime || time.Since(l.Storage.RestoredAt()).Abs() < reportTime ||
				time.Since(r.heard) < quietTime)
		})
		for _, r := range due[:min(len(due), settleRuns)] {
			err = errors.Join(err, l.closeRun(ctx, e.ID, r))
		}
	}
	return err
}

// openDue gives each slot up to now a run, so that it is missed if no machine reports it.
func (l *ledger) openDue(ctx context.Context, e *entry, now time.Time) error {
	if e.book.Load().Cursor.After(now.Add(call.Tolerance)) { // The clock was ahead.
		e.setCursor(now)
	}
	for slot := e.Next(e.book.Load().Cursor); !slot.IsZero() && !slot.After(now); slot = e.Next(slot) {
		if len(e.book.Load().Open) >= maxOpen {
			break
		}
		if _, err := l.openRun(ctx, e, slot); err != nil {
			return err
		}
		e.setCursor(slot)
	}
	return nil
}

// openRun reports whether the slot has an open run afterwards. It has none if its run is closed.
func (l *ledger) openRun(ctx context.Context, e *entry, slot time.Time) (bool, error) {
	b := e.copyBook()
	at, found := b.findRun(slot)
	if found {
		return true, nil
	}
	if _, err := l.Storage.DB.Job(ctx, e.JobOf(slot)); !errors.Is(err, store.ErrNotFound) {
		return false, err
	}

	r := &run{Slot: slot, Machines: e.Machines}
	if e.State == active && slot.Before(e.Since) { // The version before has served the other machines.
		isLeft := func(name string) bool { return e.DelayOf(name) > e.Since.Sub(slot)+confirmTime }
		r.Machines = fold(filter(unfold(e.Machines), isLeft))
	}
	if e.State != active && l.Storage.WasRestoredAfter(slot) { // The results have waited for the end of the hold.
		r.Machines = fold(nameset.Subtract(e.Among(l.plan.Load().judged), e.denied))
	}
	b.Open = slices.Insert(b.Open, at, *r.begin())
	e.book.Store(b)
	return true, nil
}

// takeResults takes new results of one slot.
func (l *ledger) takeResults(ctx context.Context, results []schedules.Run) error {
	e := l.plan.Load().findEntry(results[0].Schedule)
	if e == nil {
		return l.Storage.DB.Update(ctx, func(tx *store.Tx) error {
			return errors.Join(auditStrange(tx, l.Actor(), results), tx.DeleteRuns(ctx, results))
		})
	}
	isOpen, err := l.openRun(ctx, e, results[0].Slot)
	if err != nil {
		return err
	} else if !isOpen {
		return l.addLate(ctx, e, results)
	}
	// The run is stored before its results count as seen, or a crash would leave them behind.
	if err := errors.Join(l.raiseEvents(ctx, e, results), l.save(ctx)); err != nil {
		return err
	}
	if err := l.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.MarkRunsSeen(ctx, results) }); err != nil {
		return err
	}

	b := e.copyBook()
	at, _ := b.findRun(results[0].Slot)
	b.Open[at].add(results)
	e.book.Store(b)
	return nil
}
