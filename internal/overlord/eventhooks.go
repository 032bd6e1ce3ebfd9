package overlord

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"sync"
	"time"

	"dominion/internal/event"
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

// runHooks runs the programs until ctx ends. Those that have begun go on to their end, or
// to that of their time.
func (e *eventKeeper) runHooks(ctx context.Context) {
	done, err := e.hooked(ctx)
	for ctx.Err() == nil {
		last, newer := e.now()
		if err == nil && done < last {
			if done, err = e.hookNext(ctx, done, last); err == nil {
				continue
			}
		}
		var again <-chan time.Time
		if err != nil {
			e.o.log.Error("hooks of events wait for the store", "error", err)
			again = time.After(hookRetry)
		}
		select {
		case <-newer:
		case <-again:
		case <-ctx.Done():
		}
		if err != nil {
			done, err = e.hooked(ctx)
		}
	}
}

// hookNext runs the programs for the next few events, and gives up to where they came.
func (e *eventKeeper) hookNext(ctx context.Context, done, last int64) (int64, error) {
	if !e.o.hooks.Has(pointEvent) {
		return last, nil // a program that comes later is not told of what was before
	}
	rows, err := e.o.storage.db.Events(ctx, store.EventQuery{After: done, Limit: hookWidth})
	if err != nil {
		return done, err
	}
	if len(rows) == 0 { // they were removed meanwhile
		return last, nil
	}
	e.hook(ctx, rows)
	done = rows[len(rows)-1].ID
	return done, e.setHooked(ctx, done)
}

// hooked says up to which event the programs have run.
func (e *eventKeeper) hooked(ctx context.Context) (int64, error) {
	last, _ := e.now()
	text, err := e.o.storage.db.Meta(ctx, metaHooked)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return last, e.setHooked(ctx, last)
	case err != nil:
		return 0, err
	case !e.o.hooks.Has(pointEvent):
		return last, nil
	}
	return strconv.ParseInt(text, 10, 64)
}

func (e *eventKeeper) setHooked(ctx context.Context, id int64) error {
	ctx = context.WithoutCancel(ctx) // what ran is not to run again when the overlord stops
	return e.o.storage.db.Update(ctx, func(tx *store.Tx) error { return tx.SetMeta(ctx, metaHooked, strconv.FormatInt(id, 10)) })
}

// hook runs the programs for some events, all at the same time, and waits for them.
func (e *eventKeeper) hook(ctx context.Context, rows []store.Event) {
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
				err = e.o.hooks.Run(context.WithoutCancel(ctx), pointEvent, []string{r.Machine}, env, append(input, '\n'))
			}
			if err != nil {
				e.o.metrics.hooksFailed.Inc()
				e.o.log.Warn("hook of an event failed", "machine", r.Machine, "event", r.Name, "id", r.ID, "error", err)
			}
		})
	}
	wg.Wait()
	if late > 0 {
		e.o.metrics.hooksLate.Add(float64(late))
		e.o.log.Error("events were not given to the hooks: they waited too long", "events", late, "longer_than", hookLate.String())
	}
}
