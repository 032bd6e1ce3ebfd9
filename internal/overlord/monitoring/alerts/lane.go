package alerts

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/sys/await"
)

const (
	storeTime  = 10 * time.Second // A lane waits this long for the store.
	finishTime = 5 * time.Second  // An attempt may go on this long when the overlord stops, or it would be repeated.
	// An alert expires only after so long a failure. So what has waited through a downtime gets a real chance.
	expireAfter = 10 * time.Minute
)

// lane delivers one queue.
type lane struct {
	queue store.AlertQueue
	fresh chan struct{} // The queue has new alerts.
	retry chan struct{} // The pause is over: the settings have changed, or a test has passed.
	ended chan struct{}

	reconciled atomic.Bool // reconciled is false while reconcileOutages has work to do.

	// Service.mu covers these.
	to       *destination
	failure  *notify.Failure // This is the last attempt's error, or nil.
	since    time.Time       // The attempts have failed since then.
	unstored []notify.Alert  // These are about the store itself, and go first.

	// These belong to serveLane.
	pace     pace
	done     int64 // The alerts up to this id have been delivered.
	deleted  int64 // The store has forgotten those up to this id. On a full disk it stays behind done.
	repeated time.Time

	overtaking overtaking
}

func newLane(q store.AlertQueue, to *destination) *lane {
	return &lane{
		queue: q, to: to, fresh: make(chan struct{}, 1), retry: make(chan struct{}, 1), ended: make(chan struct{}),
	}
}

func (s *Service) serveLane(ctx context.Context, l *lane) {
	for ctx.Err() == nil && !await.Closed(l.ended) {
		pause, idle := s.deliverNext(ctx, l)
		var fresh <-chan struct{} // New alerts cut no pause short.
		if idle {
			pause, fresh, l.pace = notify.RepeatEvery, l.fresh, pace{}
		}
		select {
		case <-time.After(pause):
		case <-fresh:
		case <-l.retry:
			l.pace = pace{together: l.pace.together}
		case <-l.ended:
		case <-ctx.Done():
		}
	}
}

// deliverNext sends one message, and returns the pause before the next. idle reports that nothing waits.
func (s *Service) deliverNext(ctx context.Context, l *lane) (pause time.Duration, idle bool) {
	s.mu.Lock()
	d, unstored := l.to, l.unstored
	s.mu.Unlock()
	if len(unstored) > 0 {
		return s.deliverUnstored(ctx, l, d, unstored[0]), false
	}
	s.deleteDelivered(ctx, l)
	rows, alerts, err := s.readQueue(ctx, l, d.Hook.Kind())
	if err != nil { // The store reports its own faults.
		return firstPause, false
	}
	if len(rows) == 0 {
		if pause := s.reconcileOutages(ctx, l, d); pause > 0 {
			return pause, false
		}
		return s.repeatOpen(ctx, l, d)
	}
	if pause, hasTried := s.deliverOvertaking(ctx, l, d, rows[0]); hasTried {
		return pause, false
	}
	return s.deliverRows(ctx, l, d, rows, alerts), false
}

// deliverRows sends the message that the lane's pace asks for, and returns the next pause.
func (s *Service) deliverRows(ctx context.Context, l *lane, d *destination, rows []store.Alert, alerts []notify.Alert,
) time.Duration {
	p := &l.pace
	if rows[0].ID == p.passed { // All before the probe were given up, so it need not come again.
		l.done = p.passed
		return p.succeed(d.Hook.Kind(), len(rows)-1)
	}
	skip := min(p.skip, len(rows)-1)
	alerts = alerts[skip:]
	n := d.Hook.Fit(alerts[:min(len(alerts), p.limit(d.Hook.Kind()))])
	switch f, since := s.attempt(ctx, l, d, alerts[:n]); {
	case f == nil && skip > 0:
		p.skip, p.passed = 0, rows[skip].ID
		return firstPause
	case f == nil:
		p.skip, l.done = 0, rows[n-1].ID
		s.deleteDelivered(ctx, l)
		return p.succeed(d.Hook.Kind(), len(alerts)-n)
	case f.Content && rows[0].ID < p.passed:
		s.noteLoss(d.name, 1, "the destination refused them, but accepted later alerts")
		s.mu.Lock()
		l.done, l.failure = rows[0].ID, nil
		s.mu.Unlock()
		return firstPause
	default:
		if time.Since(since) >= expireAfter {
			s.expire(ctx, l.queue, rows[0].Queued)
		}
		return p.fail(f, n, len(alerts)-n)
	}
}

// readQueue returns the alerts that the next message can have, and one more.
func (s *Service) readQueue(ctx context.Context, l *lane, kind string) ([]store.Alert, []notify.Alert, error) {
	ctx, stop := context.WithTimeout(ctx, storeTime)
	defer stop()
	rows, err := s.Storage.DB.Alerts(ctx, l.queue, l.done, l.pace.skip+l.pace.limit(kind)+1)
	alerts := make([]notify.Alert, len(rows))
	for i, row := range rows {
		alerts[i] = s.decodeAlert(row)
	}
	return rows, alerts, err
}

func (s *Service) decodeAlert(row store.Alert) (a notify.Alert) {
	if err := json.Unmarshal(row.Body, &a); err != nil { // It must not block those behind it.
		return notify.Alert{Machine: s.Config.Name, Name: "damaged", Text: "a stored alert cannot be read"}
	}
	return a
}

// attempt sends one message, and notes the outcome. since is the start of the failures in a row.
func (s *Service) attempt(ctx context.Context, l *lane, d *destination, alerts []notify.Alert,
) (f *notify.Failure, since time.Time) {
	began := time.Now()
	select {
	case d.sessions <- struct{}{}:
		defer func() { <-d.sessions }()
	case <-ctx.Done():
		return &notify.Failure{Text: "the overlord is stopping"}, began
	}
	sending, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(finishTime, stop) })()
	f, _ = errors.AsType[*notify.Failure](d.Hook.Send(sending, s.siteOf(d), l.queue.Recipient, alerts))

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case f == nil && l.failure != nil:
		s.Log.Info("alerts are being delivered again", "destination", d.name)
	case f != nil && (l.failure == nil || l.failure.Text != f.Text):
		s.Log.Warn("cannot deliver the alert; retrying", "destination", d.name, "error", f)
	}
	if f != nil {
		s.hooks.CountFailure()
	}
	if l.failure == nil {
		l.since = began
	}
	if l.to == d { // The outcome says nothing about new settings.
		l.failure = f
	}
	return f, l.since
}

// deleteDelivered removes the delivered alerts from the store. If that fails, done still keeps this process from
// sending them again.
func (s *Service) deleteDelivered(ctx context.Context, l *lane) {
	if l.deleted == l.done {
		return
	}
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), storeTime)
	defer stop()
	if s.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.DeleteAlerts(ctx, l.queue, l.done) }) == nil {
		l.deleted = l.done
		s.recount.Store(true)
	}
}

// repeatOpen sends Alertmanager the alerts that are still open, if that is due. It runs only while the queue is empty,
// and in its lane, so it never overtakes an ok.
func (s *Service) repeatOpen(ctx context.Context, l *lane, d *destination) (pause time.Duration, idle bool) {
	if d.Hook.Kind() != notify.Alertmanager || time.Since(l.repeated) < notify.RepeatEvery {
		return 0, true
	}
	l.repeated = time.Now()
	open, _ := s.readOpen(ctx, d.name) // The store reports its own faults, and the next round comes soon.
	for len(open) > 0 {
		n := d.Hook.Fit(open[:min(len(open), maxInMessage)])
		if f, _ := s.attempt(ctx, l, d, open[:n]); f != nil {
			return f.RetryAfter, f.RetryAfter == 0
		}
		open = open[n:]
	}
	return 0, true
}

// readOpen returns the outages and open events of which a destination was told.
func (s *Service) readOpen(ctx context.Context, name string) (open []notify.Alert, err error) {
	ctx, stop := context.WithTimeout(ctx, storeTime)
	defer stop()
	merged, _, err := metaOutages.At(name).Get(ctx, s.Storage.DB)
	if err != nil {
		return nil, err
	}
	for _, o := range merged.unfold() {
		open = append(open, o.toAlert(0, time.Now()))
	}

	rows, err := s.Storage.DB.OpenAlerts(ctx)
	machines := make(map[int64][]string)
	for _, row := range rows {
		if slices.Contains(row.Destinations, name) {
			machines[row.Event] = append(machines[row.Event], row.Machine)
		}
	}
	if err != nil || len(machines) == 0 {
		return open, err
	}
	stored, err := s.Storage.DB.Events(ctx, store.EventQuery{Open: true, Limit: maxOpen})
	for _, e := range stored {
		if names := machines[e.ID]; len(names) > 0 {
			open = append(open, eventstore.AlertOf(e).About(names))
		}
	}
	return open, err
}
