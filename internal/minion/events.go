package minion

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"dominion/call"
	"dominion/internal/event"
	"dominion/internal/minion/rules"
	"dominion/internal/session"
)

// FileEvents is what the machine's events are kept in.
const FileEvents = "events"

// A Feed gives events, each with an index that grows. *rules.Spool is that of a
// machine, and an overlord's store that of all below it.
type Feed interface {
	// Feed says what it is known by, and up to which index there are events.
	Feed() (id string, next int64)
	// Read gives at most n events from an index on.
	Read(from int64, n int) ([]event.Event, error)
	// Renew makes it known by another name: an overlord knows more of this one than there is.
	Renew() error
}

// TellEvents says to every session that the feed has more.
func (a *Agent) TellEvents() {
	for _, l := range a.allLinks() {
		select {
		case l.events <- struct{}{}:
		default:
		}
	}
}

// forwardEvents gives the overlord the events of the feed, until the session is over. As
// with records, the overlord knows how far it has them.
func (l *link) forwardEvents() {
	next, asked := int64(0), ""
	l.forward("events", l.events, func(ctx context.Context) (again time.Duration, err error) {
		id, end := l.agent.feed.Feed()
		if end == 0 && l.agent.quietFeed {
			return waitForNews, nil
		}
		if id != asked {
			if next, err = l.sendEvents(ctx, id, nil); err != nil {
				return 0, err
			}
			if next > end {
				return 0, l.agent.feed.Renew()
			}
			asked = id
		}
		events, err := l.page(next)
		if err != nil || len(events) == 0 {
			return waitForNews, err
		}
		if next, err = l.sendEvents(ctx, id, events); err != nil {
			return 0, err
		}
		if last := events[len(events)-1].Index; next <= last {
			return 0, call.Errorf(call.Internal, "the overlord has events up to %d after it was given %d", next, last)
		}
		return l.agent.forwardEvery, nil
	})
}

// page returns events from an index on, as many as one call holds.
func (l *link) page(from int64) ([]event.Event, error) {
	events, err := l.agent.feed.Read(from, session.MaxEvents)
	size := 0
	for i := range events {
		b, err := json.Marshal(events[i])
		if err != nil {
			return nil, fmt.Errorf("encode events: %w", err)
		}
		if size += len(b) + 1; size > session.MaxEventsSize-1024 && i > 0 {
			return events[:i], nil
		}
	}
	return events, err
}

// sendEvents makes one call, and gives up to where the overlord has the feed.
func (l *link) sendEvents(ctx context.Context, feed string, events []event.Event) (int64, error) {
	b, err := json.Marshal(session.EventsArgs{Feed: feed, Events: events})
	if err != nil {
		return 0, fmt.Errorf("encode events: %w", err)
	}
	ctx, stop := context.WithTimeoutCause(ctx, forwardWait, fmt.Errorf("no answer within %s", forwardWait))
	defer stop()
	out, err := l.session.Call(ctx, session.MethodEvents, b)
	if err != nil {
		return 0, err
	}
	var r session.EventsResult
	if err := json.Unmarshal(out, &r); err != nil || r.Next < 0 {
		return 0, call.Errorf(call.Invalid, "the overlord's answer cannot be read: %v", err)
	}
	return r.Next, nil
}

// openSpool opens what keeps events. The agent of a sub-overlord has its overlord's feed instead.
func (d *daemon) openSpool() error {
	if d.host != nil {
		return nil
	}
	saved, err := d.dir.ReadFile(FileEvents)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	save := func(b []byte) error { return d.dir.WriteFile(FileEvents, b) }
	d.spool = rules.OpenSpool(saved, save, func() { d.agent.TellEvents() }, d.log)
	d.feed = d.spool
	return nil
}

// TellEvents says that there are more events to be passed up: see Embed.Events.
func (m *Embedded) TellEvents() { m.d.agent.TellEvents() }
