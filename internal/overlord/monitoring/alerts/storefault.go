package alerts

import (
	"context"
	"slices"
	"sync"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
)

// A store that takes no writes can keep no event, not even the one about itself. So that alert is sent from memory.
const (
	storeEvent = "overlord-store"
	faultAfter = 15 * time.Second // A standby host has taken over by then.
	faultOver  = time.Minute      // A full disk takes a small write now and then.

	lastAlertTime = 20 * time.Second // A host cannot stand by again until it has exited.
)

// storeFault follows the store's problem over time.
type storeFault struct {
	first, last time.Time
	told        bool
}

// observe returns the alert that is due, if there is one. problem is empty while the store works.
func (f *storeFault) observe(problem string, now time.Time) (a notify.Alert, due bool) {
	a = notify.Alert{Name: storeEvent, Time: now.UTC(), Since: now.UTC(), Received: now.UTC()}
	if problem == "" {
		if f.first.IsZero() || now.Sub(f.last) < faultOver {
			return a, false
		}
		a.Text, a.Was, due = "the store accepts writes again", event.Critical, f.told
		*f = storeFault{}
		return a, due
	}
	if f.last = now; f.first.IsZero() {
		f.first = now
	}
	if f.told || now.Sub(f.first) < faultAfter {
		return a, false
	}
	f.told = true
	return newFaultAlert(problem, f.first, now), true
}

func newFaultAlert(problem string, since, now time.Time) notify.Alert {
	return notify.Alert{
		Name: storeEvent, Level: event.Critical, Time: now.UTC(), Since: since.UTC(), Received: now.UTC(),
		Text: truncate.Line("other alerts may be missing: "+problem, event.MaxText),
	}
}

// SendLastAlert tells every destination that this host stops because it has lost its store. No other host can do that,
// if the store is down for all. It returns when all have accepted the alert, or after lastAlertTime.
func (s *Service) SendLastAlert(ctx context.Context, why error) {
	ctx, stop := context.WithTimeout(ctx, lastAlertTime)
	defer stop()
	a := newFaultAlert(why.Error(), time.Now(), time.Now())
	a.Machine = s.Config.Name

	var senders sync.WaitGroup
	s.mu.Lock()
	for _, d := range s.usable {
		for _, q := range d.queues() {
			senders.Go(func() { s.repeatUntilSent(ctx, newLane(q, d), a) })
		}
	}
	s.mu.Unlock()
	senders.Wait()
}

func (s *Service) repeatUntilSent(ctx context.Context, l *lane, a notify.Alert) {
	for {
		f, _ := s.attempt(ctx, l, l.to, []notify.Alert{a})
		if f == nil || await.Sleep(ctx, max(firstPause, f.RetryAfter)) != nil {
			return
		}
	}
}

func (s *Service) watchStore(ctx context.Context) {
	var fault storeFault
	observe := func(context.Context) {
		if a, due := fault.observe(s.Storage.Problem(), time.Now()); due {
			s.tellAll(a)
		}
	}
	isOpen := func() bool { return !fault.first.IsZero() }
	s.RunTasks(ctx, core.OnChange("watch the store for an alert", core.NeverFails(observe)).AlsoWhile(isOpen))
}

// tellAll gives an alert to every lane without the store. All destinations depend on the store, so no filter applies.
func (s *Service) tellAll(a notify.Alert) {
	a.Machine = s.Config.Name
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.lanes {
		l.unstored = append(slices.Clone(l.unstored[max(0, len(l.unstored)-1):]), a) // The last two tell all.
		signal(l.fresh)
	}
}

func (s *Service) deliverUnstored(ctx context.Context, l *lane, d *destination, a notify.Alert) time.Duration {
	if f, _ := s.attempt(ctx, l, d, []notify.Alert{a}); f != nil && !f.Content {
		return l.pace.fail(f, 1, 0)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l.unstored = slices.DeleteFunc(slices.Clone(l.unstored), func(other notify.Alert) bool { return other == a })
	return firstPause
}
