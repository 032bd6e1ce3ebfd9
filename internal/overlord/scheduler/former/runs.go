package former

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/work/job"
	"dominion/internal/work/schedules"
)

const (
	reportTime = 2 * time.Minute  // A machine has so long to report, after its timeout or a start of the overlord.
	quietTime  = 30 * time.Second // A run stays open while results arrive at shorter intervals.
	maxOpen    = 1000             // A schedule opens no further runs by the clock.
	maxShown   = 20               // So many closed runs keep their summary.
	settleSize = 4 << 20          // One call of Tend takes so many bytes of results.
	settleRuns = 20               // It also closes so many runs of a schedule, since commands wait for the mutex.
)

// run is a slot whose results are awaited.
type run struct {
	Slot     time.Time `json:"slot"`
	Machines string    `json:"machines"` // These are expected. They are folded.

	summary summary
	awaited []string // They are sorted.
	heard   time.Time
}

// summary counts the results of a run.
type summary struct {
	Slot    time.Time   `json:"slot"`
	Counts  call.Counts `json:"counts"`
	Changed int         `json:"changed"`
}

func resultOf(r schedules.Run) call.Result {
	return call.Result{
		Machine: r.Machine, Code: r.Code, Detail: r.Detail, Output: r.Output, Cut: r.Cut, Took: job.Micros(r.TookUs),
	}
}

// isMissed reports whether a machine has not run a slot, and had no maintenance to excuse that.
func isMissed(r schedules.Run) bool {
	return r.Code == call.Expired || resultOf(r).Status() == call.Unreachable
}

func (s *summary) add(r schedules.Run) {
	if isMissed(r) {
		s.Counts.Unreachable++
	} else {
		s.Counts.Add(resultOf(r).Status(), 1)
	}
	if r.Changed {
		s.Changed++
	}
	s.Counts.Targeted = max(s.Counts.Targeted, s.Counts.Done())
}

func (r *run) begin() *run {
	r.awaited = unfold(r.Machines)
	r.summary = summary{Slot: r.Slot, Counts: call.Counts{Targeted: len(r.awaited)}}
	return r
}

func (r *run) add(results []schedules.Run) {
	names := make([]string, len(results))
	for i, result := range results {
		names[i] = result.Machine
		r.summary.add(result)
	}
	slices.Sort(names)
	r.awaited, r.heard = nameset.Subtract(r.awaited, names), time.Now()
}

func (k *Keeper) loadOpenRunsLocked(ctx context.Context) error {
	for _, e := range k.entries {
		for _, r := range e.Open {
			results, err := k.Storage.DB.SeenRuns(ctx, e.ID, r.Slot)
			if err != nil {
				return err
			}
			r.begin().add(results)
		}
	}
	return nil
}

// settleRunsLocked takes the new results, and closes the runs that are complete or overdue.
func (k *Keeper) settleRunsLocked(ctx context.Context) error {
	results, err := k.takeUnseen(ctx, settleSize)
	for err == nil && len(results) > 0 {
		n := 1
		for n < len(results) && results[n].Schedule == results[0].Schedule && results[n].Slot.Equal(results[0].Slot) {
			n++
		}
		results, err = results[n:], k.takeResultsLocked(ctx, results[:n])
	}
	now, sure := k.TrustedTime()
	for _, e := range k.entries {
		if sure && e.State == active {
			err = errors.Join(err, k.openDueLocked(ctx, e, now))
		}
		due := slices.DeleteFunc(slices.Clone(e.Open), func(r *run) bool {
			return len(r.awaited) > 0 && (now.Sub(r.Slot) < e.Spread+e.Timeout+reportTime ||
				time.Since(k.Started) < reportTime || time.Since(k.Storage.Restore().Ended).Abs() < reportTime ||
				time.Since(r.heard) < quietTime)
		})
		for _, r := range due[:min(len(due), settleRuns)] {
			err = errors.Join(err, k.closeLocked(ctx, e, r))
		}
	}
	return err
}

// openDueLocked gives each slot up to now a run, so that it is missed if no machine reports it.
func (k *Keeper) openDueLocked(ctx context.Context, e *entry, now time.Time) error {
	if e.Cursor.After(now.Add(call.Tolerance)) { // The clock was ahead.
		e.Cursor = now
	}
	for slot := e.Next(e.Cursor); !slot.IsZero() && !slot.After(now) && len(e.Open) < maxOpen; slot = e.Next(slot) {
		if _, err := k.openLocked(ctx, e, slot); err != nil {
			return err
		}
		e.Cursor, e.dirty = slot, true
	}
	return nil
}

// openLocked returns the run of a slot, or nil if it is closed.
func (k *Keeper) openLocked(ctx context.Context, e *entry, slot time.Time) (*run, error) {
	at, found := slices.BinarySearchFunc(e.Open, slot, func(r *run, t time.Time) int { return r.Slot.Compare(t) })
	if found {
		return e.Open[at], nil
	}
	if _, err := k.Storage.DB.Job(ctx, e.JobOf(slot)); !errors.Is(err, store.ErrNotFound) {
		return nil, err
	}
	r := &run{Slot: slot, Machines: e.Machines}
	if e.State == active && slot.Before(e.Since) { // The version before has served the other machines.
		isLeft := func(name string) bool { return e.DelayOf(name) > e.Since.Sub(slot)+confirmTime }
		r.Machines = fold(filter(unfold(e.Machines), isLeft))
	}
	if e.State != active && slot.Before(k.Storage.Restore().Ended) { // The results have waited for the end of the hold.
		r.Machines = fold(nameset.Subtract(e.Among(k.judged), e.denied))
	}
	e.Open, e.dirty = slices.Insert(e.Open, at, r.begin()), true
	return r, nil
}

// takeResultsLocked takes new results of one slot.
func (k *Keeper) takeResultsLocked(ctx context.Context, results []schedules.Run) error {
	e := k.findLocked(results[0].Schedule)
	if e == nil {
		return k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
			return errors.Join(auditStrange(tx, k.Actor(), results), tx.DeleteRuns(ctx, results))
		})
	}
	r, err := k.openLocked(ctx, e, results[0].Slot)
	if err != nil {
		return err
	} else if r == nil {
		return k.addLateLocked(ctx, e, results)
	}
	// The run is stored before its results count as seen, or a crash would leave them behind.
	if err := errors.Join(k.raiseLocked(ctx, e, results), k.saveLocked(ctx)); err != nil {
		return err
	}
	if err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.MarkRunsSeen(ctx, results) }); err != nil {
		return err
	}
	r.add(results)
	return nil
}
