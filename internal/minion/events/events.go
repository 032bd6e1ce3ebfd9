// Package events is the part of an agent that keeps the machine's events, and sends each overlord those that it lacks.
// Other parts raise theirs with Report.
package events

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/rules"
	"dominion/internal/sys/statefile"
	"dominion/internal/wire/session"
)

// File holds the machine's events.
var File = statefile.Declare[rules.Spool]("events", statefile.StartAfresh, statefile.OfIdentity|statefile.OfRoot)

// A Feed is a sequence of events with growing indexes. A machine's feed is a *rules.Spool. An overlord's
// store is the feed of all machines below it.
type Feed interface {
	// Feed returns the feed's id and the index of its next event.
	Feed() (id string, next int64)
	// Read returns at most n events, starting at an index.
	Read(from int64, n int) ([]event.Event, error)
	// Renew gives the feed a new id. It is called when an overlord's position is beyond the feed's end.
	Renew() error
}

// forwarder sends one feed to the overlords.
type forwarder struct {
	feed   Feed
	spool  *rules.Spool // spool is the feed, unless that is a sub-overlord's.
	report *agent.Report
	named  sync.Map // named is the set of overlords that this process has told the id of its feed.
}

// Part declares the part. The agent of a sub-overlord has no spool, and passes on below, which may be nil.
func Part(below Feed) agent.Part {
	return agent.Part{
		Files: []statefile.Entry{File.Entry},
		Open:  func(a *agent.Agent) (agent.Hooks, error) { return open(a, below) },
	}
}

func open(a *agent.Agent, below Feed) (agent.Hooks, error) {
	if below == nil && a.IsEmbedded() {
		return agent.Hooks{}, nil
	}

	f := &forwarder{feed: below}
	f.report = agent.NewQueueReport(session.MethodEvents, "events", f.beginSession)
	if below == nil {
		saved, err := File.Read(a.Dir())
		if err != nil {
			return agent.Hooks{}, err
		}
		save := func(b []byte) error { return File.Write(a.Dir(), b) }
		f.spool = rules.OpenSpool(saved, save, func() { a.Send(f.report) }, a.Log())
		f.spool.Version = a.Version()
		f.feed = f.spool
	}
	return agent.Hooks{Value: f, Reports: []*agent.Report{f.report}}, nil
}

// FindSpool returns the machine's own events, or nil in a sub-overlord.
func FindSpool(a *agent.Agent) *rules.Spool {
	if f := agent.Find[forwarder](a); f != nil {
		return f.spool
	}
	return nil
}

// Report raises an event if its level has changed, or the text of a problem. It does nothing in a sub-overlord.
func Report(a *agent.Agent, name string, level event.Level, text string) {
	if spool := FindSpool(a); spool != nil {
		spool.Report(name, level, text)
	}
}

// Tell notifies every session that the feed has new events.
func Tell(a *agent.Agent) {
	if f := agent.Find[forwarder](a); f != nil {
		a.Send(f.report)
	}
}

// beginSession returns the step that sends the feed's events. The overlord keeps the position.
func (f *forwarder) beginSession(l *agent.Link) agent.Step {
	next, asked := int64(0), ""
	return func(ctx context.Context) (again time.Duration, err error) {
		id, end := f.feed.Feed()
		// Even an empty feed is named once, since the overlord may have open events from a state that is lost.
		if _, named := f.named.Load(l.Peer()); named && end == 0 {
			return agent.WaitForNews, nil
		}
		if id != asked {
			if next, err = sendEvents(ctx, l, id, nil); err != nil {
				return 0, err
			}
			if next > end {
				return 0, f.feed.Renew()
			}
			asked = id
			f.named.Store(l.Peer(), true)
		}
		events, err := f.page(next)
		if err != nil || len(events) == 0 {
			return agent.WaitForNews, err
		}
		if next, err = sendEvents(ctx, l, id, events); err != nil {
			return 0, err
		}
		if last := events[len(events)-1].Index; next <= last {
			return 0, call.Errorf(call.Internal, "the overlord acknowledged events only up to %d, but events up to "+
				"%d were sent", next, last)
		}
		return agent.ForwardEvery, nil
	}
}

// page returns as many events as fit into one call, starting at an index.
func (f *forwarder) page(from int64) ([]event.Event, error) {
	events, err := f.feed.Read(from, session.MaxEvents)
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

// sendEvents makes one call and returns the overlord's position in the feed.
func sendEvents(ctx context.Context, l *agent.Link, feed string, events []event.Event) (int64, error) {
	var out []byte
	err := l.Ask(ctx, session.MethodEvents, session.EventsArgs{Feed: feed, Events: events}, &out)
	if err != nil {
		return 0, err
	}
	var r session.EventsResult
	if err := json.Unmarshal(out, &r); err != nil || r.Next < 0 {
		return 0, call.Errorf(call.Invalid, "the overlord's response cannot be read: %v", err)
	}
	return r.Next, nil
}
