package eventstore

import (
	"context"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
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
