package cleanups

import (
	"context"
	"slices"
	"strings"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/store"
)

// moveEvents raises the open events of a renamed machine again under its new name.
func (k *Keeper) moveEvents(ctx context.Context, c directory.Change) error {
	old, renamed := c.Names.List()[0], c.NewName
	var news []store.Event
	for _, prefix := range closable {
		history, err := k.Storage.DB.EventsAbout(ctx, eventstore.OwnSource, old, prefix)
		if err != nil {
			return err
		}

		for _, e := range slices.DeleteFunc(history, func(e store.Event) bool { return !e.Open }) {
			e.Time, e.Received = time.Now(), time.Now()
			moved := e
			moved.Machine, moved.Text = renamed, strings.Replace(e.Text, "close "+old+" ", "close "+renamed+" ", 1)
			e.Level, e.Text = int(event.OK), "the machine was renamed to "+renamed+", and the event remains open "+
				"under that name"
			news = append(news, moved, e)
			k.affected.Store(renamed, true)
		}
	}
	return k.events.Raise(ctx, news)
}
