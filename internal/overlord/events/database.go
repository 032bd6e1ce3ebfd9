package events

import (
	"context"
	"time"

	"dominion/internal/store"
)

// database lists the methods of the store that this part uses.
type database interface {
	CountEvents(ctx context.Context, source string, since time.Time) (int64, error)
	EventMachines(ctx context.Context) ([]string, error)
	EventSources(ctx context.Context, most int64) ([]string, error)
	Events(ctx context.Context, q store.EventQuery) ([]store.Event, error)
	EventsOf(ctx context.Context, source string) ([]store.Event, error)
	HeldEvents(ctx context.Context) ([]store.Event, error)
	LastEvent(ctx context.Context) (int64, error)
	MachinesWithEvent(ctx context.Context, name string) ([]string, error)
	Meta(ctx context.Context, name string) (string, error)
	OpenEvents(ctx context.Context) (map[int]int64, error)
	OpenEventsOf(ctx context.Context, source string) ([]store.Event, error)
	Update(ctx context.Context, fn func(tx *store.Tx) error) error
}

func (ek *Keeper) db() database { return ek.Storage.DB }
