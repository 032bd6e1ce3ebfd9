package storage

import (
	"context"
	"slices"
	"time"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
)

// StoreStop is RetryStop for one transaction. The rules of store.DB.Update apply to write.
func (k *Storage) StoreStop(
	note *unstoredstops.Note, write func(context.Context, *store.Tx) error,
) (await func(context.Context) error) {
	return k.RetryStop(note, func(ctx context.Context) error {
		return k.DB.Update(ctx, func(tx *store.Tx) error { return write(ctx, tx) })
	})
}

// RetryStop queues a stop in k.Stops.
func (k *Storage) RetryStop(note *unstoredstops.Note, save func(context.Context) error) (await func(context.Context) error) {
	return k.Unstored.QueueStop(&k.Stops, note, save)
}

// NewStopNote begins the note of a stop. Call it before the stop takes effect.
func (k *Storage) NewStopNote(kind unstoredstops.Kind, actor, object string) *unstoredstops.Note {
	return &unstoredstops.Note{Kind: kind, Actor: actor, Object: object, At: time.Now(), Version: k.LogSize()}
}

// IsShared reports whether standby hosts can use the store. A command that finds no stop to lift then leaves a record
// all the same, because another host may have that stop in its file.
func (k *Storage) IsShared() bool { return k.isShared }

// RedoStops passes the stops that an earlier process could not store to redo; see unstoredstops.Writer.Redo.
func (k *Storage) RedoStops(ctx context.Context, redo func(context.Context, *unstoredstops.Note) error) error {
	return k.Unstored.Redo(ctx, k.readLaterRecords, redo)
}

// readLaterRecords sets Later in all notes before any is redone, so that none supersedes another.
func (k *Storage) readLaterRecords(ctx context.Context, notes []unstoredstops.Note) error {
	oldest := k.LogSize()
	for _, n := range notes {
		oldest = min(oldest, n.Version)
	}

	for row, err := range k.DB.LogRows(ctx, oldest, k.LogSize()) {
		if err != nil {
			return err
		}
		record, err := audit.Decode(row.Leaf)
		if err != nil || slices.Contains(routineActions, record.Action) { // A damaged record lifts no stop.
			continue
		}
		for i := range notes {
			if row.Index >= notes[i].Version {
				notes[i].Later = append(notes[i].Later, record)
			}
		}
	}
	return nil
}

// TryBriefly waits a second for a use of the store that a stop must not wait for. use goes on after that.
func TryBriefly(ctx context.Context, use func(context.Context) error) error {
	done := make(chan error, 1)
	go func() { done <- use(ctx) }()
	select {
	case err := <-done:
		return err
	case <-time.After(time.Second):
		return call.Errorf(call.Unavailable, "the store does not answer")
	}
}
