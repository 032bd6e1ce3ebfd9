package events

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"dominion/internal/enrol"
	"dominion/internal/event"
	"dominion/internal/hook"
	"dominion/internal/store"
)

// The programs of the point "event" run for each event. What waits for them is in the
// store: how far they came is kept there, so a restart loses none.
const (
	pointEvent = "event"
	hookWidth  = 8           // events at a time
	hookLate   = time.Hour   // what waited longer is skipped, and that is logged
	hookRetry  = time.Minute // after a fault of the store
	metaHooked = "events_hooked"
)

// hookedEvent is what a program reads.
type hookedEvent struct {
	ID       int64       `json:"id"`
	Machine  string      `json:"machine"`
	Way      string      `json:"way,omitempty"`
	Name     string      `json:"name"`
	Level    event.Level `json:"level"`
	Text     string      `json:"text"`
	Value    string      `json:"value,omitempty"`
	Time     time.Time   `json:"time"`
	Since    time.Time   `json:"since"`
	Received time.Time   `json:"received"`
	Machines string      `json:"machines,omitempty"` // folded; set if it tells of several
}

// RunHooks runs the programs until ctx ends. Those that have begun go on to their end, or
// to that of their time.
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
			ek.Log.Error("hooks of events wait for the store", "error", err)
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

// hookNext runs the programs for the next few events, and gives up to where they came.
func (ek *Keeper) hookNext(ctx context.Context, done, last int64) (int64, error) {
	if !ek.Hooks.Has(pointEvent) {
		return last, nil // a program that comes later is not told of what was before
	}
	rows, err := ek.Storage.DB.Events(ctx, store.EventQuery{After: done, Limit: hookWidth})
	if err != nil {
		return done, err
	}
	if len(rows) == 0 { // they were removed meanwhile
		return last, nil
	}
	ek.runHooksFor(ctx, rows)
	done = rows[len(rows)-1].ID
	return done, ek.setHooked(ctx, done)
}

// hookedUpTo says up to which event the programs have run.
func (ek *Keeper) hookedUpTo(ctx context.Context) (int64, error) {
	last, _ := ek.newestID()
	text, err := ek.Storage.DB.Meta(ctx, metaHooked)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return last, ek.setHooked(ctx, last)
	case err != nil:
		return 0, err
	case !ek.Hooks.Has(pointEvent):
		return last, nil
	}
	return strconv.ParseInt(text, 10, 64)
}

func (ek *Keeper) setHooked(ctx context.Context, id int64) error {
	ctx = context.WithoutCancel(ctx) // what ran is not to run again when the overlord stops
	return ek.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.SetMeta(ctx, metaHooked, strconv.FormatInt(id, 10)) })
}

// runHooksFor runs the programs for some events, all at the same time, and waits for them.
func (ek *Keeper) runHooksFor(ctx context.Context, rows []store.Event) {
	var wg sync.WaitGroup
	late := 0
	for _, r := range rows {
		if time.Since(r.Received) > hookLate {
			late++
			continue
		}
		wg.Go(func() {
			input, err := json.Marshal(hookedEvent{
				ID: r.ID, Machine: r.Machine, Way: r.Way, Name: r.Name, Level: event.Level(r.Level), Text: r.Text, Value: r.Value,
				Time: r.Time.UTC(), Since: r.Since.UTC(), Received: r.Received.UTC(), Machines: r.Machines,
			})
			if err == nil {
				env := []string{
					"DOMINION_MACHINE=" + r.Machine, "DOMINION_EVENT=" + r.Name, "DOMINION_LEVEL=" + event.Level(r.Level).String(), "DOMINION_EVENT_ID=" + strconv.FormatInt(r.ID, 10), "DOMINION_MACHINES=" + cmp.Or(r.Machines, r.Machine),
				}
				err = ek.Hooks.Run(context.WithoutCancel(ctx), pointEvent, []string{r.Machine}, env, append(input, '\n'))
			}
			if err != nil {
				ek.hooksFailed.Inc()
				ek.Log.Warn("hook of an event failed", "machine", r.Machine, "event", r.Name, "id", r.ID, "error", err)
			}
		})
	}
	wg.Wait()
	if late > 0 {
		ek.hooksLate.Add(float64(late))
		ek.Log.Error("events were not given to the hooks: they waited too long", "events", late, "longer_than", hookLate.String())
	}
}

func (ek *Keeper) PrepareHooks() {
	ek.Hooks = hook.New(cmp.Or(ek.Config.Hooks.Dir, hook.DefaultDir), ek.Log)
	ek.Hooks.Must = ek.Config.Hooks.Dir != ""
	if state, err := filepath.Abs(ek.Config.State); err == nil {
		ek.Hooks.Env = []string{"DOMINION_STATE=" + state} // so that dominion, called by a hook, finds this overlord
	}
	if t := time.Duration(ek.Config.Hooks.Timeout); t > 0 {
		ek.Hooks.Timeout = t
	}
	ek.WarnOfStrayHooks()
}

// WarnOfStrayHooks warns of programs that somebody may take for checks, and that never run.
func (ek *Keeper) WarnOfStrayHooks() {
	points := append(enrol.HookPoints(), pointEvent)
	files, err := ek.Hooks.Strays(points...)
	if err != nil {
		ek.Log.Warn("hooks not looked at", "error", err)
	}
	if len(files) > 0 {
		ek.Log.Warn("programs that never run: they are at no point of hooks", "programs", len(files), "such_as", files[0], "points", points)
	}
}
