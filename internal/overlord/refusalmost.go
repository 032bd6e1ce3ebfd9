package overlord

import (
	"context"
	"fmt"
	"time"

	"dominion/internal/event"
	"dominion/internal/store"
	"dominion/internal/truncate"
)

// When most machines refuse orders, it is the overlord that something is wrong with, such as its
// clock: then it has one event, and not each machine.

// leastMost is how many machines refuse orders before they can be most.
const leastMost = 5

// refusedByMost says why more than half of the connected machines have refused orders for
// a while; empty: they have not.
func (o *Overlord) refusedByMost(now time.Time) string {
	f := &o.fleet
	f.mu.RLock()
	defer f.mu.RUnlock()
	refuse, why := 0, ""
	for _, n := range f.names {
		if m := f.known[n]; m.session != nil && !m.refusal.since.IsZero() && now.Sub(m.refusal.since) >= refusalAfter {
			if refuse++; why == "" {
				why = n + " " + m.refusal.why(now)
			}
		}
	}
	if refuse < leastMost || 2*refuse <= f.up {
		return ""
	}
	return truncate.Line(fmt.Sprintf("%d of %d connected machines refuse orders; look at this overlord, and at its clock first: %s", refuse, f.up, why), event.MaxText)
}

// tellMost has an event of this overlord open while most machines refuse orders.
func (o *Overlord) tellMost(ctx context.Context, why string) error {
	rows, err := o.storage.db.OpenEventsOf(ctx, o.cfg.Name)
	if err != nil {
		return err
	}
	open := false
	for _, r := range rows {
		open = open || r.Machine == o.cfg.Name && r.Name == refusalEvent
	}
	if open == (why != "") {
		return nil
	}
	now := time.Now()
	e := store.Event{Name: refusalEvent, Level: int(event.Critical), Text: why, Since: now}
	if open {
		e.Level, e.Text = int(event.OK), "most machines take orders"
	}
	return o.events.own(ctx, []store.Event{e}, now)
}
