package eventstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/sys/hook"
	"dominion/internal/wire/enrol"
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

// AlertOf converts an event to the form that hooks and destinations get.
func AlertOf(e store.Event) notify.Alert {
	return notify.Alert{
		ID: e.ID, Machine: e.Machine, Way: e.Way, Name: e.Name, Level: event.Level(e.Level), Text: e.Text,
		Value: e.Value, Time: e.Time.UTC(), Since: e.Since.UTC(), Received: e.Received.UTC(), Machines: e.Machines,
	}
}

// RunHooks runs the hooks until ctx ends. A hook that has started runs until it exits or times out.
func (ek *Keeper) RunHooks(ctx context.Context) {
	done, err := ek.hookedUpTo(ctx)
	for ctx.Err() == nil {
		last, newer := ek.newestID()
		if err == nil && done < last {
			if done, err = ek.hookNext(ctx, done, last); err == nil {
				continue
			}
		}
		var again <-chan time.Time
		if err != nil {
			ek.Log.Error("event hooks are waiting for the store", "error", err)
			again = time.After(hookRetry)
		}
		select {
		case <-newer:
		case <-again:
		case <-ctx.Done():
		}
		if err != nil {
			done, err = ek.hookedUpTo(ctx)
		}
	}
}

// hookNext runs the hooks for the next few events, and returns the new cursor.
func (ek *Keeper) hookNext(ctx context.Context, done, last int64) (int64, error) {
	if !ek.Hooks.Has(PointEvent) {
		return last, ek.setHooked(ctx, last) // without a hook the events are skipped, not queued
	}
	rows, err := ek.Storage.DB.Events(ctx, store.EventQuery{After: done, Limit: hookWidth})
	if err != nil {
		return done, err
	}
	if len(rows) == 0 { // the events have been pruned
		return last, nil
	}
	ek.runHooksFor(ctx, rows)
	done = rows[len(rows)-1].ID
	return done, ek.setHooked(ctx, done)
}

// hookedUpTo returns the id of the last event that the hooks have handled.
func (ek *Keeper) hookedUpTo(ctx context.Context) (int64, error) {
	last, _ := ek.newestID()
	done, found, err := MetaHooked.Get(ctx, ek.Storage.DB)
	switch {
	case errors.Is(err, meta.ErrDamaged) && !ek.Hooks.Has(PointEvent):
		return last, meta.Warn(ek.Log, err)
	case err != nil:
		return 0, err
	case !found:
		return last, ek.setHooked(ctx, last)
	case !ek.Hooks.Has(PointEvent):
		return last, nil
	}
	return done, nil
}

func (ek *Keeper) setHooked(ctx context.Context, id int64) error {
	ctx = context.WithoutCancel(ctx) // save the cursor during shutdown too, or hooks would run twice
	return ek.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		return MetaHooked.Set(ctx, tx, id)
	})
}

// runHooksFor runs the hooks for the events, and waits for them. Events about one machine run in their order, and
// all others in parallel.
func (ek *Keeper) runHooksFor(ctx context.Context, rows []store.Event) {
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
			env, input, err := hookInput(AlertOf(r))
			if err == nil {
				err = ek.Hooks.Run(context.WithoutCancel(ctx), PointEvent, []string{r.Machine}, env, input)
			}
			if ek.noteRun(err); err != nil {
				ek.hooksFailed.Inc()
				ek.Log.Warn("event hook failed", "machine", r.Machine, "event", r.Name, "id", r.ID, "error", err)
			}
		})
	}
	wg.Wait()
	if late > 0 {
		ek.hooksLate.Add(float64(late))
		ek.Log.Error("events were not given to the hooks: they waited too long", "events", late, "longer_than", hookLate.String())
	}
}

func (ek *Keeper) noteRun(err error) {
	ek.mu.Lock()
	defer ek.mu.Unlock()
	if ek.failedAt = (time.Time{}); err != nil {
		ek.failedAt = time.Now()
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
func (ek *Keeper) TestHook(ctx context.Context, name string) error {
	a := notify.TestAlert()
	env, input, err := hookInput(a)
	if err != nil {
		return err
	}
	return ek.Hooks.RunOne(ctx, PointEvent, name, []string{a.Machine}, env, input)
}

// CountFailure counts a failed delivery as a failed hook, since monitors watch that number.
func (ek *Keeper) CountFailure() { ek.hooksFailed.Inc() }

// PrepareHooks sets Hooks from the configuration, and warns of stray programs.
func (ek *Keeper) PrepareHooks() {
	ek.Hooks = hook.New(cmp.Or(ek.Config.Hooks.Dir, hook.DefaultDir), ek.Log)
	ek.Hooks.Must = ek.Config.Hooks.Dir != ""
	if state, err := filepath.Abs(ek.Config.State); err == nil {
		ek.Hooks.Env = []string{"DOMINION_STATE=" + state} // so that dominion, called by a hook, finds this overlord
	}
	if t := time.Duration(ek.Config.Hooks.Timeout); t > 0 {
		ek.Hooks.Timeout = t
	}
	ek.Hooks.Skip = func(file string) bool { // Package alerts has queues for the files of dominion alert add.
		if filepath.Dir(file) != ek.Hooks.Dir(PointEvent) {
			return false
		}
		_, plain, _ := notify.ReadFile(file) // A file that cannot be read is run, which reports the error.
		return plain
	}
	ek.WarnOfStrayHooks()
}

func hookPoints() []string { return append(enrol.HookPoints(), PointEvent) }

// WarnOfStrayHooks warns of programs that belong to no hook point: they look like checks but never run.
func (ek *Keeper) WarnOfStrayHooks() {
	points := hookPoints()
	files, err := ek.Hooks.Strays(points...)
	if err != nil {
		ek.Log.Warn("hooks not checked", "error", err)
	}
	if len(files) > 0 {
		ek.Log.Warn("programs that never run: they are not in the directory of a hook point", "programs", len(files), "such_as", files[0], "points", points)
	}
}
