package eventstore

import (
	"context"
	"maps"
	"slices"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/store"
)

// replayTime is the silence after which a new feed has said how things stand.
const replayTime = 30 * time.Second

func (ek *Keeper) noteReplay(source string, now time.Time) {
	ek.mu.Lock()
	defer ek.mu.Unlock()
	ek.replayed[source] = now
}

// SettleReplays raises the events that a new feed has left out. A machine that has lost its state reports no ok for
// its old faults, and one that returns reopens old events. Either way, the last event that the hooks got is untrue.
func (ek *Keeper) SettleReplays(ctx context.Context, now time.Time) error {
	ek.mu.Lock()
	replayed := maps.Clone(ek.replayed)
	ek.mu.Unlock()
	for source, at := range replayed {
		if now.Sub(at) < replayTime {
			continue
		}
		if err := ek.settleSource(ctx, source, now); err != nil {
			return err
		}
		ek.mu.Lock()
		if ek.replayed[source].Equal(at) {
			delete(ek.replayed, source)
		}
		ek.mu.Unlock()
	}
	return nil
}

func (ek *Keeper) settleSource(ctx context.Context, source string, now time.Time) error {
	rows, err := ek.Storage.DB.EventsOf(ctx, source)
	if err != nil || len(correctionsOf(rows, now)) == 0 {
		return err
	}
	var last int64
	err = ek.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		rows, err := tx.EventsOf(ctx, source) // The source may have reported since.
		for _, e := range correctionsOf(rows, now) {
			if err == nil {
				last, err = tx.AddNewEvent(ctx, e)
			}
		}
		return err
	})
	if err == nil {
		ek.notify(last)
	}
	return err
}

// correctionsOf returns an event for each rule whose newest event differs from its state.
func correctionsOf(rows []store.Event, now time.Time) (out []store.Event) {
	open, seen := make(map[store.AlertSubject]store.Event), make(map[store.AlertSubject]bool)
	subjectOf := func(e store.Event) store.AlertSubject {
		return store.AlertSubject{Way: e.Way, Machine: e.Machine, Name: e.Name}
	}
	for _, e := range rows {
		if e.Open {
			open[subjectOf(e)] = e
		}
	}
	for _, newest := range slices.Backward(rows) {
		subject := subjectOf(newest)
		state, isOpen := open[subject]
		if !seen[subject] && state.Level != newest.Level {
			if !isOpen {
				state = newest
				state.Level, state.Value, state.Since = int(event.OK), "", now
				state.Text = newest.Source + " has started with a new state directory, and no longer reports this event"
			}
			state.Time, state.Received = now, now
			out = append(out, state)
		}
		seen[subject] = true
	}
	return out
}

func (ek *Keeper) hasReplays() bool {
	ek.mu.Lock()
	defer ek.mu.Unlock()
	return len(ek.replayed) > 0
}
