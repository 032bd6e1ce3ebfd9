package order

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/front/document"
	"dominion/internal/machine/event"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// clonedEvent is open while several machines use one certificate.
const clonedEvent = "cloned"

// listCloned returns the machines of a preview that are cloned, or whose route has a cloned sub-overlord.
func (s *Sender) listCloned(ctx context.Context, d *document.Preview, isDelegated bool) ([]string, error) {
	status, err := s.Conn.Fleet.Status(ctx, new(apipb.StatusRequest))
	if err != nil {
		return nil, err
	}
	cloned, err := target.Unfold(status.GetClonedNames())
	if err != nil {
		return nil, err
	}

	if isDelegated {
		cloned = append(cloned, s.listClonedBelow(ctx)...)
	}
	return selectCloned(d, nameset.Sort(cloned)), nil
}

// listClonedBelow reads the events of the sub-overlords. An operator who may not read them gets no names.
func (s *Sender) listClonedBelow(ctx context.Context) (names []string) {
	ask := &apipb.EventsRequest{Open: true, Level: uint32(event.Critical)}
	stream, err := s.Conn.Events.Events(ctx, ask)
	if err != nil {
		return nil
	}
	defer stream.Close() //nolint:errcheck // It is read to its end.

	for stream.Receive() {
		for _, e := range stream.Msg().GetEvents() {
			// The overlord's event has the shared key as its value, unlike that of a site's rule with this name.
			if e.GetName() == clonedEvent && e.GetWay() != "" && strings.HasPrefix(e.GetValue(), "sha256:") {
				names = append(names, e.GetMachine())
			}
		}
	}
	return names
}

func selectCloned(d *document.Preview, cloned []string) (names []string) {
	isCloned := func(name string) bool { return nameset.Contains(cloned, name) }
	for _, name := range d.Names {
		if isCloned(name) {
			names = append(names, name)
		}
	}
	for _, way := range d.Ways {
		if slices.ContainsFunc(way.Hops, isCloned) {
			names = append(names, way.Names...)
		}
	}
	return nameset.Sort(names)
}
