package eventhooks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"sync"
	"time"

	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/target"
)

// PointEvent is the point whose hooks run for each event.
const PointEvent = "event"

// MetaHooked holds the id of the last event that the hooks have handled, so that a restart loses none.
var MetaHooked = meta.NewKey[int64]("events_hooked", meta.Decimal, meta.Fail)

const (
	hookWidth = 8           // events handled at once
	hookLate  = time.Hour   // older events are skipped, and that is logged
	hookRetry = time.Minute // retry delay after an error of the store
)

// Run runs the hooks until ctx ends. A hook that has started runs until it exits or times out.
func (hk *Keeper) Run(ctx context.Context) {
	done, err := hk.hookedUpTo(ctx)
	for ctx.Err() == nil {
		last, newer := hk.events.Newest()
		if err == nil && done < last {
			if done, err = hk.hookNext(ctx, done, last); err == nil {
				continue
			}
		}
		var again <-chan time.Time
		if err != nil {
			hk.Log.Error("event hooks are delayed until the store is available", "error", err)
			again = time.After(hookRetry)
		}
		select {
		case <-newer:
		case <-again:
		case <-ctx.Done():
		}
		if err != nil {
			done, err = hk.hookedUpTo(ctx)
		}
	}
}

// hookNext runs the hooks for the next few events, and returns the new cursor.
func (hk *Keeper) hookNext(ctx context.Context, done, last int64) (int64, error) {
	if !hk.Runner.Has(PointEvent) {
		return last, hk.setHooked(ctx, last) // without a hook the events are skipped, not queued
	}
	rows, err := hk.Storage.DB.Events(ctx, store.EventQuery{After: done, Limit: hookWidth})
	if err != nil {
		return done, err
	}
	if len(rows) == 0 { // the events have been pruned
		return last, nil
	}
	hk.runHooksFor(ctx, rows)
	done = rows[len(rows)-1].ID
	return done, hk.setHooked(ctx, done)
}

// hookedUpTo returns the id of the last event that the hooks have handled.
func (hk *Keeper) hookedUpTo(ctx context.Context) (int64, error) {
	last, _ := hk.events.Newest()
	done, found, err := MetaHooked.Get(ctx, hk.Storage.DB)
	switch {
	case errors.Is(err, meta.ErrDamaged) && !hk.Runner.Has(PointEvent):
		return last, meta.Warn(hk.Log, err)
	case err != nil:
		return 0, err
	case !found:
		return last, hk.setHooked(ctx, last)
	case !hk.Runner.Has(PointEvent):
		return last, nil
	}
	return done, nil
}

func (hk *Keeper) setHooked(ctx context.Context, id int64) error {
	ctx = context.WithoutCancel(ctx) // save the cursor during shutdown too, or hooks would run twice
	return hk.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		return MetaHooked.Set(ctx, tx, id)
	})
}

// runHooksFor runs the hooks for the events, and waits for them. Events about one machine run in their order, and
// all others in parallel.
func (hk *Keeper) runHooksFor(ctx context.Context, rows []store.Event) {
	var wg sync.WaitGroup
	late, ended := 0, make([]sync.WaitGroup, len(rows))
	for i, r := range rows {
		if time.Since(r.Received) > hookLate {
			late++
			continue
		}
		ended[i].Add(1)
		wg.Go(func() {
			defer ended[i].Done()
			for k, earlier := range rows[:i] {
				if mayShareMachine(earlier, r) {
					ended[k].Wait()
				}
			}
			env, input, err := hookInput(eventstore.AlertOf(r))
			if err == nil {
				err = hk.Runner.Run(context.WithoutCancel(ctx), PointEvent, []string{r.Machine}, env, input)
			}
			if hk.noteRun(err); err != nil {
				hk.failed.Inc()
				hk.Log.Warn("event hook failed", "machine", r.Machine, "event", r.Name, "id", r.ID, "error", err)
			}
		})
	}
	wg.Wait()
	if late > 0 {
		hk.late.Add(float64(late))
		hk.Log.Error("hooks were skipped for events that had waited too long", "events", late, "longer_than",
			hookLate.String())
	}
}

func (hk *Keeper) noteRun(err error) {
	hk.mu.Lock()
	defer hk.mu.Unlock()
	if hk.failedAt = (time.Time{}); err != nil {
		hk.failedAt = time.Now()
	}
}

// mayShareMachine reports whether two events may concern one machine. It does not compare two lists.
func mayShareMachine(a, b store.Event) bool {
	return a.Machine == b.Machine || a.Machines != "" && b.Machines != "" ||
		a.Machines != "" && target.Contains(a.Machines, b.Machine) ||
		b.Machines != "" && target.Contains(b.Machines, a.Machine)
}

func hookInput(a notify.Alert) (env []string, input []byte, err error) {
	input, err = json.Marshal(a)
	return []string{
		"DOMINION_MACHINE=" + a.Machine, "DOMINION_EVENT=" + a.Name, "DOMINION_LEVEL=" + a.Level.String(),
		"DOMINION_EVENT_ID=" + strconv.FormatInt(a.ID, 10), "DOMINION_MACHINES=" + cmp.Or(a.Machines, a.Machine),
	}, append(input, '\n'), err
}

// TestHook runs one event hook with a test event.
func (hk *Keeper) TestHook(ctx context.Context, name string) error {
	a := notify.TestAlert()
	env, input, err := hookInput(a)
	if err != nil {
		return err
	}
	return hk.Runner.RunOne(ctx, PointEvent, name, []string{a.Machine}, env, input)
}

// CountFailure counts a failed delivery as a failed hook, since monitors watch that number.
func (hk *Keeper) CountFailure() { hk.failed.Inc() }
