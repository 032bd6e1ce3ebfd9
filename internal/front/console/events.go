package console

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/phrase"
)

const eventsPerPage = 50

// seeAllAdvice ends the note on a page whose list is cut.
const seeAllAdvice = "to see all, run the command below with --limit 0"

// listEvents returns events, the newest first.
func listEvents(ctx context.Context, conn *client.Conn, ask *apipb.EventsRequest) (events []document.Event, err error) {
	stream, err := conn.Events.Events(ctx, ask)
	if err != nil {
		return nil, err
	}
	defer stream.Close() //nolint:errcheck // It was read as far as needed.
	for stream.Receive() {
		for _, e := range stream.Msg().GetEvents() {
			events = append(events, document.EventOf(e))
		}
	}
	slices.Reverse(events)
	return events, stream.Err()
}

// describeEvent returns an event with the name and the text that pages show.
func describeEvent(e document.Event) document.Event {
	e.Name, e.Text = phrase.ForPeople.Event(e.Name, e.Text)
	return e
}

var jobID = lazyregexp.New(`\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b`)

// eventSource has what an event is about besides its machine. Each field may be empty.
type eventSource struct{ Job, Schedule string }

// findEventSource takes the job from the text, because an event has no field for it.
func findEventSource(e document.Event) eventSource {
	source := eventSource{Job: jobID().FindString(e.Text)}
	if name, found := strings.CutPrefix(e.Name, "schedule-"); found {
		source.Schedule = name
	}
	return source
}

type eventsPage struct {
	All    bool
	Events []document.Event
	Cut    string // Cut is empty if the list is complete.
	Pager  pager
}

func (c *Console) showEvents(ctx context.Context, r *request) (v view, err error) {
	v = view{template: "events", title: "Events", section: "events"}
	d := eventsPage{All: r.query.Has("all"), Events: r.pulse.events}
	if err = r.pulse.lack; d.All {
		d.Events, err = listEvents(ctx, c.conn, &apipb.EventsRequest{Limit: maxOpenEvents + 1})
		v.every = slowPages
	}
	if len(d.Events) > maxOpenEvents {
		d.Events = d.Events[:maxOpenEvents]
		d.Cut = phrase.CutList(maxOpenEvents, "event", seeAllAdvice)
	}
	d.Events, d.Pager = cutPage(r.query, d.Events, eventsPerPage)
	v.data = d
	return v, err
}
