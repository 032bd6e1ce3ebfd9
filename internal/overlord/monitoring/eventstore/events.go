// Package eventstore keeps the events of machines and of the overlord itself.
package eventstore

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion/events"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Limits on the stored events. A sub-overlord gets a higher one, because it reports for many machines.
const (
	eventLife     = 90 * 24 * time.Hour // for events that have ended
	mostEvents    = 200_000
	mostEventsOf  = 1000   // of one machine
	mostEventsSub = 50_000 // of one sub-overlord
	maxFeed       = 64     // bytes of a feed's id
)

// Keeper stores events, and passes them on to watchers and the parent. It serves
// dominion.v1.EventService.
type Keeper struct {
	*core.Core

	targets *targets.Resolver

	unchecked uncheckedProblems

	wording         wording
	isWordingStored atomic.Bool

	holds     atomic.Bool          // The store may have held events.
	raisedFor *storage.Maintenance // RaiseHeld has last seen these periods.

	mu    sync.Mutex
	last  int64         // id of the newest event
	fresh chan struct{} // closed when a newer event is stored
	feed  string        // id of this overlord's feed at the parent

	replayed map[string]time.Time // These sources were last seen repeating their feeds. The mutex covers it too.

	cached map[string]openProblems // cached is by the prefix of the scope. The mutex covers only the outer map.
}

// New returns a Keeper. Open reads its state.
func New(co *core.Core, tr *targets.Resolver) *Keeper {
	ek := &Keeper{
		Core: co, targets: tr, fresh: make(chan struct{}), replayed: make(map[string]time.Time),
	}
	co.Metrics.MustRegister(collector{ek})
	return ek
}

// metaEvents holds the position in the feed of each source. A source that was removed has the zero cursor.
var metaEvents = meta.NewFamily[meta.Cursor]("events/", meta.FeedAndIndex, meta.Fail)

// OwnSource is the source of events that this overlord raises itself. No machine has that name.
const OwnSource = ""

// metaFeed holds the id by which the parent knows this overlord's feed.
var metaFeed = meta.NewKey[string]("events_feed", meta.Text, meta.Fail)

// wording tells which of this overlord's own events have the texts of the running version.
type wording struct {
	Version string `json:"version"`
	After   int64  `json:"after"` // After is the id of the last event before that version.
}

var metaWording = meta.NewKey[wording]("events_wording", meta.JSON, meta.Warn)

// readWording finds the events of other versions. A change of the version is stored with the next own event.
func (ek *Keeper) readWording(ctx context.Context) error {
	stored, found, err := metaWording.Get(ctx, ek.Storage.DB)
	isCurrent := found && stored.Version == ek.Config.Version
	if !isCurrent {
		stored = wording{Version: ek.Config.Version, After: ek.last}
	}
	ek.wording = stored
	ek.isWordingStored.Store(isCurrent)
	return err
}

// Open reads the ids of the newest event and of this overlord's feed from the store.
func (ek *Keeper) Open(ctx context.Context) (err error) {
	if ek.last, err = ek.Storage.DB.LastEvent(ctx); err != nil {
		return err
	}
	if err := ek.readWording(ctx); err != nil {
		return err
	}
	held, err := ek.Storage.DB.HeldEvents(ctx)
	if err != nil {
		return err
	}
	ek.holds.Store(len(held) > 0)
	feed, found, err := metaFeed.Get(ctx, ek.Storage.DB)
	if !found {
		feed = ek.Storage.LogID()
	}
	ek.feed = feed
	return err
}

// notify wakes the watchers, the hooks and the parent's feed if id is a new event.
func (ek *Keeper) notify(id int64) {
	ek.mu.Lock()
	newer := id > ek.last
	if newer {
		ek.last = id
		close(ek.fresh)
		ek.fresh = make(chan struct{})
	}
	ek.mu.Unlock()
	if newer && ek.Parent != nil {
		ek.Parent.Agent.TellEvents()
	}
}

// Newest returns the id of the newest event, and a channel that is closed when a newer one is stored.
func (ek *Keeper) Newest() (last int64, newer <-chan struct{}) {
	ek.mu.Lock()
	defer ek.mu.Unlock()
	return ek.last, ek.fresh
}

// Receive stores the events that a machine or sub-overlord reports. Each is stored once, because the
// feed's cursor advances in the same transaction. The session identifies the sender. Only a sub-overlord
// may report for other machines, and the event's Way records that it did.
func (ek *Keeper) Receive(ctx context.Context, peer pki.Identity, raw []byte) (session.EventsResult, error) {
	in, err := readEvents(peer, raw)
	if err != nil {
		return session.EventsResult{}, err
	}
	db, now, most := ek.Storage.DB, time.Now(), eventLimitOf(peer)
	if len(in.Events) == 0 { // Sessions begin with this question, so it needs a write only if a feed is replaced.
		known, found, err := metaEvents.At(peer.Name).Get(ctx, db) // The transaction below reports errors.
		if err == nil && (!found || known.Feed == in.Feed) {
			return session.EventsResult{Next: known.Next}, nil
		}
	} else {
		n, err := db.CountEvents(ctx, peer.Name, now.Add(-time.Hour))
		if err != nil {
			return session.EventsResult{}, err
		}
		if n+int64(len(in.Events)) > most {
			return session.EventsResult{}, call.Errorf(call.Busy, "this machine has sent %d events within an hour; "+
				"the limit is %d", n, most)
		}
	}
	var next, last int64
	replays := false
	err = db.Update(ctx, func(tx *store.Tx) error {
		known, found, err := meta.GetCursor(ctx, tx, metaEvents.At(peer.Name), in.Feed)
		if err != nil {
			return fmt.Errorf("read the position in the event feed of %s: %w", peer.Name, err)
		}
		next, replays = 0, found && known.Feed != in.Feed
		if known.Feed == in.Feed {
			next = known.Next
		} else if err := tx.CloseEvents(ctx, peer.Name); err != nil { // a new feed reports the current state afresh
			return err
		}
		for _, one := range in.Events {
			if one.Index < next {
				continue
			}
			e, id := storedEvent(peer, one, now), int64(0)
			held, err := ek.holdIfQuiet(ctx, tx, e, most)
			if err == nil && !held {
				id, err = tx.AddEvent(ctx, e)
			}
			if err != nil {
				return err
			}
			next, last, replays = one.Index+1, max(last, id), replays || id == 0 && !held
		}
		return metaEvents.At(peer.Name).Set(ctx, tx, meta.Cursor{Feed: in.Feed, Next: next})
	})
	if err != nil {
		return session.EventsResult{}, err
	}
	if replays {
		ek.noteReplay(peer.Name, now)
	}
	ek.notify(last)
	return session.EventsResult{Next: next}, nil
}

func eventLimitOf(peer pki.Identity) int64 {
	if peer.Role == pki.Overlord {
		return mostEventsSub
	}
	return mostEventsOf
}

// readEvents decodes and checks the events of an untrusted peer.
func readEvents(peer pki.Identity, raw []byte) (session.EventsArgs, error) {
	var in session.EventsArgs
	if err := json.Unmarshal(raw, &in); err != nil {
		return in, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if in.Feed == "" || len(in.Feed) > maxFeed || strings.ContainsAny(in.Feed, " \n") || len(in.Events) > session.MaxEvents {
		return in, call.Errorf(call.Invalid, "malformed batch of events: %d events, and a feed ID of %d bytes",
			len(in.Events), len(in.Feed))
	}
	before := int64(-1)
	for i := range in.Events {
		one := &in.Events[i]
		if err := one.Check(); err != nil {
			return in, call.Errorf(call.Invalid, "event %d: %v", one.Index, err)
		}
		if one.Index <= before || one.Machine != "" && peer.Role != pki.Overlord {
			return in, call.Errorf(call.Invalid, "event %d is out of order, or belongs to another machine", one.Index)
		}
		before = one.Index
		// With the peer added, the event's Way may be too long for this overlord's parent. The parent
		// would then refuse it and every later event.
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

// Prune removes the events that exceed the limits on age and number.
func (ek *Keeper) Prune(ctx context.Context) {
	db := ek.Storage.DB
	bounds := store.EventBounds{Most: mostEvents}
	if now, sure := ek.TrustedTime(); sure {
		bounds.Before = now.Add(-eventLife)
	}
	sources, err := db.EventSources(ctx, mostEventsOf)
	if err == nil {
		err = db.Update(ctx, func(tx *store.Tx) error {
			tx.MarkRoutine()
			for _, s := range sources {
				most := int64(mostEventsOf)
				if st, ok := ek.Fleet.State(s); ok && st.Sub || s == OwnSource {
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
		ek.Log.Warn("cannot remove old events", "error", err)
	}
}

// CloseAllOf closes the open events of a removed machine or sub-overlord. It adds OK events, so that
// whoever saw the start also sees the end. If the source returns, its whole feed is fetched again, which
// reopens the events that still apply.
func (ek *Keeper) CloseAllOf(source string) {
	var last int64
	now := time.Now()
	err := ek.Storage.DB.Update(ek.Life, func(tx *store.Tx) error {
		if err := tx.DropHeldEventsOf(ek.Life, source); err != nil {
			return err
		}
		rows, err := tx.OpenEventsOf(ek.Life, source)
		if err == nil {
			rows, err = withRefusalEvent(ek.Life, tx, rows, source)
		}
		if err != nil || len(rows) == 0 {
			return err
		}
		for _, r := range rows {
			r.Level, r.Text, r.Value, r.Time, r.Since, r.Received = int(event.OK), source+" was removed or revoked", "", now, now, now
			if last, err = tx.AddNewEvent(ek.Life, r); err != nil {
				return err
			}
		}
		return metaEvents.At(source).Set(ek.Life, tx, meta.Cursor{})
	})
	if err != nil {
		ek.Log.Warn("cannot close the events of a removed machine", "machine", source, "error", err)
		return
	}
	ek.notify(last)
}

// RaiseOwn stores events about this overlord itself. The parent sees them as events of the embedded agent.
func (ek *Keeper) RaiseOwn(ctx context.Context, news []store.Event, now time.Time) error {
	for i := range news {
		news[i].Source, news[i].Machine, news[i].Time, news[i].Received = ek.Config.Name, ek.Config.Name, now, now
	}
	return ek.Raise(ctx, news)
}

// Raise stores events that this overlord has detected itself. An OK needs evidence, such as a stored state or an
// answer. A problem that is merely missing from memory counts as fixed only while Core.IsSettled is true.
func (ek *Keeper) Raise(ctx context.Context, events []store.Event) error {
	if len(events) == 0 {
		return nil
	}
	var last int64
	err := ek.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		for _, one := range events {
			id, err := tx.AddNewEvent(ctx, one)
			if err != nil {
				return err
			}
			last = max(last, id)
		}
		if ek.isWordingStored.Load() {
			return nil
		}
		return metaWording.Set(ctx, tx, ek.wording)
	})
	if err == nil {
		ek.isWordingStored.Store(true)
		ek.notify(last)
	}
	return err
}

// Stored announces the events up to id, which the caller has committed in a transaction of its own.
func (ek *Keeper) Stored(id int64) { ek.notify(id) }

// parentFeed is the feed of all local events, which a sub-overlord's embedded agent sends to the parent.
type parentFeed struct{ e *Keeper }

// ParentFeed returns the feed for the embedded agent.
func (ek *Keeper) ParentFeed() events.Feed { return parentFeed{ek} }

// Feed implements the Feed of internal/minion/events.
func (u parentFeed) Feed() (id string, next int64) {
	u.e.mu.Lock()
	defer u.e.mu.Unlock()
	return u.e.feed, u.e.last + 1
}

// Read implements the Feed of internal/minion/events.
func (u parentFeed) Read(from int64, n int) ([]event.Event, error) {
	rows, err := u.e.Storage.DB.Events(u.e.Life, store.EventQuery{After: from - 1, Limit: n})
	out := make([]event.Event, len(rows))
	for i, r := range rows {
		if out[i] = eventUp(r); r.Source == u.e.Config.Name {
			out[i].Machine = ""
		}
	}
	return out, err
}

// eventUp converts a stored event to the form that the parent gets.
func eventUp(e store.Event) event.Event {
	return event.Event{
		Index: e.ID, Name: e.Name, Level: event.Level(e.Level), Text: e.Text, Value: e.Value, Time: e.Time.UTC(), Since: e.Since.UTC(), Machine: e.Machine, Way: e.Way, Machines: e.Machines,
	}
}

// Renew implements the Feed of internal/minion/events.
func (u parentFeed) Renew() error {
	id := u.e.Storage.LogID() + "+" + strconv.FormatInt(time.Now().Unix(), 36)
	err := u.e.Storage.DB.Update(u.e.Life, func(tx *store.Tx) error { return metaFeed.Set(u.e.Life, tx, id) })
	if err != nil {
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
		TimeMs: apipb.Millis(e.Time), SinceMs: apipb.Millis(e.Since), ReceivedMs: apipb.Millis(e.Received), Machines: e.Machines,
	}
}

// collector counts the open events at each scrape.
type collector struct{ ek *Keeper }

func openDesc() *prometheus.Desc {
	return prometheus.NewDesc("dominion_events_open", "Monitoring rules on machines whose state is not ok.",
		[]string{"level"}, nil)
}

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) { out <- openDesc() }

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := c.ek.LimitCollecting(c.ek.Life)
	defer cancel()
	open, err := c.ek.Storage.DB.OpenEvents(ctx)
	if err != nil {
		c.ek.Log.Warn("cannot count the open events", "error", err) // an invalid metric would fail the whole scrape
		return
	}
	for l := event.Warning; l <= event.Critical; l++ {
		out <- prometheus.MustNewConstMetric(openDesc(), prometheus.GaugeValue, float64(open[int(l)]), l.String())
	}
}

// withRefusalEvent appends the machine's open sessiontable.RefusalEvent to rows. Presence closes its own events.
func withRefusalEvent(ctx context.Context, tx *store.Tx, rows []store.Event, machine string) ([]store.Event, error) {
	own, err := tx.OpenEventsOf(ctx, OwnSource)
	for _, r := range own {
		if r.Machine == machine && r.Name == sessiontable.RefusalEvent {
			rows = append(rows, r)
		}
	}
	return rows, err
}
