// Package alerts delivers events to the destinations that people have set up. An alert is a row in the store until
// its destination has accepted it. Each queue has a goroutine, so a destination that fails or hangs delays no other.
package alerts

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
)

// Limits of the queues.
const (
	maxAge    = 24 * time.Hour
	maxQueued = 20_000 // alerts in one queue
	maxStored = 50     // destinations in the store
)

// Service keeps the destinations and their queues. It serves dominion.v1.AlertService.
type Service struct {
	*core.Core
	access  *access.Control
	targets *targets.Resolver
	events  *eventstore.Keeper
	hooks   *eventhooks.Keeper
	site    notify.Site
	began   time.Time // began is when Load ran.
	dropped prometheus.Counter
	recount atomic.Bool // The backlogs are out of date.

	editing  sync.Mutex // A change of a stored destination holds it.
	scanning sync.Mutex // rescan holds it, so that an older scan cannot replace a newer one.

	mu       sync.Mutex
	stored   map[string]*destination
	usable   map[string]*destination // This has files and stored destinations. It is replaced, never changed.
	hidden   []string                // These stored destinations have the name of a file.
	damaged  map[string]string       // These files have settings that cannot be used, and this is why.
	programs int                     // This counts the event hooks that are programs.
	gone     map[string]bool         // These destinations were removed, and may have left alerts.
	lanes    map[store.AlertQueue]*lane
	backlogs []store.AlertBacklog
	losses   map[string]loss // The key is a destination.

	routing routing // It belongs to Run.
}

// New returns a Service. Load reads its state.
func New(co *core.Core, ac *access.Control, tr *targets.Resolver, ek *eventstore.Keeper, hk *eventhooks.Keeper) *Service {
	s := &Service{
		Core: co, access: ac, targets: tr, events: ek, hooks: hk,
		stored: make(map[string]*destination), gone: make(map[string]bool),
		lanes: make(map[store.AlertQueue]*lane), losses: make(map[string]loss),
		dropped: co.Counter("dominion_alerts_dropped_total", "Alerts that were dropped without being delivered."),
	}
	co.Metrics.MustRegister(prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "dominion_alerts_waiting", Help: "Alerts that no destination has accepted yet."},
		s.countWaiting))
	return s
}

// Load reads the destinations and the state of the queues. The hooks must be prepared.
func (s *Service) Load(ctx context.Context) (err error) {
	s.began = time.Now()
	if s.site, err = s.Config.Hooks.Site(); err != nil {
		return err
	}
	if err := s.loadStored(ctx); err != nil {
		return err
	}
	s.rescan()
	s.recount.Store(true)
	return s.loadRouting(ctx)
}

// Run queues new events and delivers them until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	workers.Go(func() { s.watchStore(ctx) })

	var newer <-chan struct{}
	hasFailed := false
	route := func(ctx context.Context) {
		for isDone := false; !isDone && ctx.Err() == nil; {
			var last int64
			last, newer = s.events.Newest()
			s.rescan() // This follows Newest, so that a file gets all events that came after it.
			unmatched := s.matchLanes(ctx, &workers)
			more, err := s.routeNext(ctx, last)
			if err = errors.Join(unmatched, err, s.tidyQueues(ctx)); err != nil && !hasFailed && ctx.Err() == nil {
				s.Log.Error("alerts are delayed until the store is available", "error", err)
			}
			hasFailed = err != nil
			isDone = hasFailed || !more
		}
	}
	task := core.OnChange("queue alerts", core.NeverFails(route)).
		AlsoOn(func() <-chan struct{} { return newer }).AlsoWhile(func() bool { return hasFailed })
	task.Wake()
	s.RunTasks(ctx, task)
}

// matchLanes gives each queue of the usable destinations a lane, and ends all other lanes.
func (s *Service) matchLanes(ctx context.Context, workers *sync.WaitGroup) error {
	s.mu.Lock()
	usable := s.usable
	s.mu.Unlock()
	if err := s.handOver(ctx, usable); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	wanted := make(map[store.AlertQueue]bool)
	for _, d := range usable {
		for _, q := range d.queues() {
			wanted[q] = true
			switch l := s.lanes[q]; {
			case l == nil:
				l = newLane(q, d)
				s.lanes[q] = l
				workers.Go(func() { s.serveLane(ctx, l) })
			case l.to != d:
				l.to, l.failure = d, nil
				signal(l.retry)
			}
		}
	}
	for q, l := range s.lanes {
		if !wanted[q] {
			close(l.ended)
			delete(s.lanes, q)
			s.recount.Store(true)
		}
	}
	return nil
}

// tidyQueues counts the alerts, and empties the queues of removed destinations and recipients. A destination that is
// only missing keeps its alerts for their day: its file may be renamed, or on another host of this overlord.
func (s *Service) tidyQueues(ctx context.Context) error {
	s.mu.Lock()
	usable, gone, backlogs := s.usable, maps.Clone(s.gone), s.backlogs
	s.mu.Unlock()
	if s.recount.Swap(false) || len(gone) > 0 {
		var err error
		if backlogs, err = s.Storage.DB.AlertBacklogs(ctx); err != nil {
			s.recount.Store(true)
			return err
		}
	}
	for name := range gone {
		if usable[name] != nil {
			continue
		}
		if err := s.forgetTold(ctx, name); err != nil {
			return err
		}
	}
	var kept []store.AlertBacklog
	for _, b := range backlogs {
		d := usable[b.Destination]
		left := d != nil && !slices.Contains(d.queues(), b.AlertQueue) && len(s.queuesWithoutLane(d)) == 0
		if left || d == nil && gone[b.Destination] {
			s.recount.Store(true)
			empty := func(tx *store.Tx) error { return tx.DeleteAlerts(ctx, b.AlertQueue, math.MaxInt64) }
			if err := s.Storage.DB.Update(ctx, empty); err != nil {
				return err
			}
			continue
		}
		if kept = append(kept, b); d == nil {
			s.expire(ctx, b.AlertQueue, b.Oldest)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backlogs = kept
	maps.DeleteFunc(s.gone, func(name string, _ bool) bool { return gone[name] })
	return nil
}

// expire drops the alerts of a queue that have waited for maxAge. A clock that is in doubt drops nothing.
func (s *Service) expire(ctx context.Context, q store.AlertQueue, oldest time.Time) {
	if time.Since(oldest) <= maxAge {
		return
	}
	now, sure := s.TrustedTime()
	if !sure {
		return
	}
	var n int64
	err := s.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		n, err = tx.ExpireAlerts(ctx, q, now.Add(-maxAge))
		return err
	})
	if s.recount.Store(true); err == nil { // Otherwise the next call does it.
		s.noteLoss(q.Destination, n, "they could not be delivered within a day")
	}
}

// signal wakes the reader of a channel with one place.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
