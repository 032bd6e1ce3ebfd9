package overlord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/event"
	"dominion/internal/pki"
	"dominion/internal/session"
	"dominion/internal/store"
)

// Bounds of the events that are kept. A sub-overlord speaks for many machines.
const (
	eventLife     = 90 * 24 * time.Hour // of those that are over
	mostEvents    = 200_000
	mostEventsOf  = 1000   // of one machine
	mostEventsSub = 50_000 // that one sub-overlord passed up
	maxFeed       = 64     // bytes of a feed's id
)

// eventKeeper is what the overlord knows of its machines' events beside the store.
type eventKeeper struct {
	o *Overlord

	mu    sync.Mutex
	last  int64         // id of the newest event
	fresh chan struct{} // closed when there is a newer one
	feed  string        // what the parent knows our events by
}

// metaEvents names the text in which the store keeps how far it has a machine's feed of
// events: the feed's id and the index up to which.
func metaEvents(source string) string { return "events/" + source }

const noFeed = " 0" // how far it has the feed of a machine that was removed

const metaFeed = "events_feed" // what the parent knows our events by

func (e *eventKeeper) open(ctx context.Context, o *Overlord) (err error) {
	e.o, e.fresh = o, make(chan struct{})
	if e.last, err = o.storage.db.LastEvent(ctx); err != nil {
		return err
	}
	e.feed, err = o.storage.db.Meta(ctx, metaFeed)
	if errors.Is(err, store.ErrNotFound) {
		e.feed, err = o.storage.logID(), nil
	}
	return err
}

// stored says that there are events up to an id.
func (e *eventKeeper) stored(id int64) {
	e.mu.Lock()
	newer := id > e.last
	if newer {
		e.last = id
		close(e.fresh)
		e.fresh = make(chan struct{})
	}
	e.mu.Unlock()
	if newer && e.o.parent != nil {
		e.o.parent.agent.TellEvents()
	}
}

// now returns the id of the newest event, and what is closed when there is a newer one.
func (e *eventKeeper) now() (last int64, newer <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.last, e.fresh
}

// take stores what a machine, or a sub-overlord, says has happened. Each event is stored
// once: how far its feed came is kept in the same transaction. Who brought it is known by
// the session; only a sub-overlord may speak for others, and the way shows that it did.
func (e *eventKeeper) take(ctx context.Context, peer pki.Identity, raw []byte) (session.EventsResult, error) {
	in, err := readEvents(peer, raw)
	if err != nil {
		return session.EventsResult{}, err
	}
	db, now := e.o.storage.db, time.Now()
	if len(in.Events) > 0 {
		most := int64(mostEventsOf)
		if peer.Role == pki.Overlord {
			most = mostEventsSub
		}
		n, err := db.CountEvents(ctx, peer.Name, now.Add(-time.Hour))
		if err != nil {
			return session.EventsResult{}, err
		}
		if n+int64(len(in.Events)) > most {
			return session.EventsResult{}, call.Errorf(call.Busy, "%d events came from here within an hour; at most %d are taken", n, most)
		}
	}
	var next, last int64
	err = db.Update(ctx, func(tx *store.Tx) error {
		known, err := tx.Meta(ctx, metaEvents(peer.Name))
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return err
		}
		feed, at, _ := strings.Cut(known, " ")
		if next = 0; feed == in.Feed {
			if next, err = strconv.ParseInt(at, 10, 64); err != nil {
				return fmt.Errorf("read how far the events of %s came: %w", peer.Name, err)
			}
		} else if err := tx.CloseEvents(ctx, peer.Name); err != nil { // the new one says how things stand
			return err
		}
		for _, one := range in.Events {
			if one.Index < next {
				continue
			}
			id, err := tx.AddEvent(ctx, storedEvent(peer, one, now))
			if err != nil {
				return err
			}
			next, last = one.Index+1, max(last, id)
		}
		return tx.SetMeta(ctx, metaEvents(peer.Name), in.Feed+" "+strconv.FormatInt(next, 10))
	})
	if err != nil {
		return session.EventsResult{}, err
	}
	e.stored(last)
	return session.EventsResult{Next: next}, nil
}

// readEvents reads and checks what a peer, which may lie, has sent.
func readEvents(peer pki.Identity, raw []byte) (session.EventsArgs, error) {
	var in session.EventsArgs
	if err := json.Unmarshal(raw, &in); err != nil {
		return in, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if in.Feed == "" || len(in.Feed) > maxFeed || strings.ContainsAny(in.Feed, " \n") || len(in.Events) > session.MaxEvents {
		return in, call.Errorf(call.Invalid, "%d events of a feed with an id of %d bytes", len(in.Events), len(in.Feed))
	}
	before := int64(-1)
	for i := range in.Events {
		one := &in.Events[i]
		if err := one.Check(); err != nil {
			return in, call.Errorf(call.Invalid, "event %d: %v", one.Index, err)
		}
		if one.Index <= before || one.Machine != "" && peer.Role != pki.Overlord {
			return in, call.Errorf(call.Invalid, "event %d is out of order, or of another machine", one.Index)
		}
		before = one.Index
		// With the peer in its way it may be too far off for our own parent, which would
		// then take nothing that comes after it.
		if up := eventUp(storedEvent(peer, *one, one.Time)); up.Check() != nil {
			return in, call.Errorf(call.Invalid, "event %d: %v", one.Index, up.Check())
		}
	}
	return in, nil
}

func storedEvent(peer pki.Identity, e event.Event, now time.Time) store.Event {
	out := store.Event{
		Source: peer.Name, Machine: peer.Name, Name: e.Name, Level: int(e.Level), Text: e.Text, Value: e.Value, Time: e.Time, Since: e.Since, Received: now, Machines: e.Machines,
	}
	if e.Machine != "" {
		out.Machine, out.Way = e.Machine, strings.TrimSuffix(peer.Name+"/"+e.Way, "/")
	}
	return out
}

// prune removes what is beyond the bounds.
func (e *eventKeeper) prune(ctx context.Context) {
	db := e.o.storage.db
	bounds := store.EventBounds{Most: mostEvents}
	if now, sure := e.o.mayRemove(); sure {
		bounds.Before = now.Add(-eventLife)
	}
	sources, err := db.EventSources(ctx, mostEventsOf)
	if err == nil {
		err = db.Update(ctx, func(tx *store.Tx) error {
			for _, s := range sources {
				most := int64(mostEventsOf)
				if st, ok := e.o.fleet.look(s); ok && st.sub || s == ownSource {
					most = mostEventsSub
				}
				if err := tx.PruneEventsOf(ctx, s, most); err != nil {
					return err
				}
			}
			return tx.PruneEvents(ctx, bounds)
		})
	}
	if err != nil && ctx.Err() == nil {
		e.o.log.Warn("old events not removed", "error", err)
	}
}

// gone ends the events of a machine, or a sub-overlord, that was removed: by other
// events, so that whoever was told of the beginning is told of the end. Should it come back
// with its feed, it is asked for all of that: what has not changed there is then open again.
func (e *eventKeeper) gone(source string) {
	var last int64
	now := time.Now()
	err := e.o.storage.db.Update(e.o.life, func(tx *store.Tx) error {
		rows, err := tx.OpenEventsOf(e.o.life, source)
		if err == nil {
			rows, err = withOwn(e.o.life, tx, rows, source)
		}
		if err != nil || len(rows) == 0 {
			return err
		}
		for _, r := range rows {
			r.Level, r.Text, r.Value, r.Time, r.Since, r.Received = int(event.OK), source+" was removed from this overlord", "", now, now, now
			if last, err = tx.AddEvent(e.o.life, r); err != nil {
				return err
			}
		}
		return tx.SetMeta(e.o.life, metaEvents(source), noFeed)
	})
	if err != nil {
		e.o.log.Warn("events of a machine that is gone stay open", "machine", source, "error", err)
		return
	}
	e.stored(last)
}

// own stores events about this overlord itself. For its parent they are those of the machine
// that it is there.
func (e *eventKeeper) own(ctx context.Context, news []store.Event, now time.Time) error {
	for i := range news {
		news[i].Source, news[i].Machine, news[i].Time, news[i].Received = e.o.cfg.Name, e.o.cfg.Name, now, now
	}
	return e.raise(ctx, news)
}

// raise stores events that this overlord has found itself.
func (e *eventKeeper) raise(ctx context.Context, events []store.Event) error {
	if len(events) == 0 {
		return nil
	}
	var last int64
	err := e.o.storage.db.Update(ctx, func(tx *store.Tx) error {
		for _, one := range events {
			id, err := tx.AddEvent(ctx, one)
			if err != nil {
				return err
			}
			last = max(last, id)
		}
		return nil
	})
	if err == nil {
		e.stored(last)
	}
	return err
}

// parentFeed is the feed of all events here, which the agent inside a sub-overlord gives to
// the parent.
type parentFeed struct{ e *eventKeeper }

// Feed implements minion.Feed.
func (u parentFeed) Feed() (id string, next int64) {
	u.e.mu.Lock()
	defer u.e.mu.Unlock()
	return u.e.feed, u.e.last + 1
}

// Read implements minion.Feed.
func (u parentFeed) Read(from int64, n int) ([]event.Event, error) {
	rows, err := u.e.o.storage.db.Events(u.e.o.life, store.EventQuery{After: from - 1, Limit: n})
	out := make([]event.Event, len(rows))
	for i, r := range rows {
		if out[i] = eventUp(r); r.Source == u.e.o.cfg.Name {
			out[i].Machine = ""
		}
	}
	return out, err
}

// eventUp is an event as a parent gets it.
func eventUp(e store.Event) event.Event {
	return event.Event{
		Index: e.ID, Name: e.Name, Level: event.Level(e.Level), Text: e.Text, Value: e.Value, Time: e.Time.UTC(), Since: e.Since.UTC(), Machine: e.Machine, Way: e.Way, Machines: e.Machines,
	}
}

// Renew implements minion.Feed.
func (u parentFeed) Renew() error {
	id := u.e.o.storage.logID() + "+" + strconv.FormatInt(time.Now().Unix(), 36)
	if err := u.e.o.storage.db.Update(u.e.o.life, func(tx *store.Tx) error { return tx.SetMeta(u.e.o.life, metaFeed, id) }); err != nil {
		return err
	}
	u.e.mu.Lock()
	defer u.e.mu.Unlock()
	u.e.feed = id
	return nil
}

func eventPB(e store.Event) *apipb.Event {
	return &apipb.Event{
		Id: uint64(e.ID), Machine: e.Machine, Way: e.Way, Name: e.Name, Level: uint32(e.Level), Open: e.Open, Text: e.Text, Value: e.Value,
		TimeMs: ms(e.Time), SinceMs: ms(e.Since), ReceivedMs: ms(e.Received), Machines: e.Machines,
	}
}

// eventCollector counts the events that are open when it is asked.
type eventCollector struct{ o *Overlord }

func openDesc() *prometheus.Desc {
	return prometheus.NewDesc("dominion_events_open", "Rules of machines whose state is not ok.", []string{"level"}, nil)
}

// Describe implements prometheus.Collector.
func (eventCollector) Describe(out chan<- *prometheus.Desc) { out <- openDesc() }

// Collect implements prometheus.Collector.
func (c eventCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(c.o.life, countTime)
	defer cancel()
	open, err := c.o.storage.db.OpenEvents(ctx)
	if err != nil {
		c.o.log.Warn("open events not counted", "error", err) // an invalid metric would take the others with it
		return
	}
	for l := event.Warning; l <= event.Critical; l++ {
		out <- prometheus.MustNewConstMetric(openDesc(), prometheus.GaugeValue, float64(open[int(l)]), l.String())
	}
}
