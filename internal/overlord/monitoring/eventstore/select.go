package eventstore

import (
	"context"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/store"
)

// SelectOpen returns the open events of a target whose names begin with one of the prefixes, as far as the caller may
// read them. machines has the target's sorted names, or none if the target is the whole fleet.
func (ek *Keeper) SelectOpen(
	ctx context.Context, target string, prefixes ...string,
) (open []store.Event, machines []string, _ error) {
	names, unknown, err := ek.names(ctx, &apipb.EventsRequest{Target: target})
	if err != nil {
		return nil, nil, err
	}
	if unknown != "" {
		return nil, nil, call.Errorf(call.NoMatch, "no such machine: %s; see: dominion events --open", unknown)
	}

	for _, prefix := range prefixes {
		rows, err := ek.Storage.DB.OpenEventsNamed(ctx, prefix)
		if err != nil {
			return nil, nil, err
		}
		open = append(open, among(ek.selectVisible(ctx, rows), names)...)
	}
	return open, slices.Sorted(maps.Keys(names)), nil
}

// Describe returns events in the form of the API.
func Describe(rows []store.Event) []*apipb.Event { return eventsPB(rows).Events }

// AlertOf converts an event to the form that hooks and destinations get.
func AlertOf(e store.Event) notify.Alert {
	return notify.Alert{
		ID: e.ID, Machine: e.Machine, Way: e.Way, Name: e.Name, Level: event.Level(e.Level), Text: e.Text,
		Value: e.Value, Time: e.Time.UTC(), Since: e.Since.UTC(), Received: e.Received.UTC(), Machines: e.Machines,
	}
}
