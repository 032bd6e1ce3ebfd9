package alerts

import (
	"context"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	"dominion/internal/machine/notify"
	"dominion/internal/store"
)

// parked is the recipient of the queue for a destination that is missing, damaged or switched off. It gets the later
// events of the faults that the destination was told of, and is handed over when that returns.
const parked = "parked"

func newParking(name string) *destination {
	return newDestination(name, "", settings{Hook: notify.Hook{Service: parked}})
}

// queuesWithoutLane returns the queues that are new since the last change of a destination. After a start, all are.
func (s *Service) queuesWithoutLane(d *destination) []store.AlertQueue {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(d.queues(), func(q store.AlertQueue) bool { return s.lanes[q] != nil })
}

// handOver gives a destination's new queues the alerts that wait in those which it has no more. So who corrects an
// address loses nothing. It must come before the new lanes, because a lane never looks behind what it has delivered.
func (s *Service) handOver(ctx context.Context, usable map[string]*destination) error {
	for _, d := range usable {
		heirs := s.queuesWithoutLane(d)
		if len(heirs) == 0 {
			continue
		}
		backlogs, err := s.Storage.DB.AlertBacklogs(ctx)
		if err != nil {
			return err
		}
		var left []store.AlertQueue
		for _, b := range backlogs {
			if b.Destination == d.name && !slices.Contains(d.queues(), b.AlertQueue) {
				left = append(left, b.AlertQueue)
			}
		}
		if len(left) == 0 {
			continue
		}
		s.recount.Store(true)
		move := func(tx *store.Tx) error { return moveAlerts(ctx, tx, d.Hook, left, heirs) }
		if err := s.Storage.DB.Update(ctx, move); err != nil {
			return err
		}
	}
	return nil
}

// waitingEvent is an event with the machines of all its parts that wait.
type waitingEvent struct {
	alert   notify.Alert
	names   []string
	outages []notify.Alert
	queued  time.Time
}

func (e *waitingEvent) addPart(a notify.Alert) {
	if isOutage(a) {
		e.outages = append(e.outages, a)
		return
	}
	e.alert, e.names = a, append(e.names, a.Names()...)
}

func (e *waitingEvent) listAlerts() []notify.Alert {
	if len(e.names) == 0 {
		return e.outages
	}
	slices.Sort(e.names)
	return append(e.outages, e.alert.About(slices.Compact(e.names)))
}

// moveAlerts empties the queues from. It joins the parts of each event, and divides them as the hook needs it.
func moveAlerts(ctx context.Context, tx *store.Tx, hook notify.Hook, from, to []store.AlertQueue) error {
	waiting := make(map[int64]*waitingEvent)
	for _, q := range from {
		rows, err := tx.Alerts(ctx, q, 0, maxQueued)
		if err != nil {
			return err
		}
		for _, row := range rows {
			var a notify.Alert
			if json.Unmarshal(row.Body, &a) != nil {
				continue
			}
			if waiting[a.ID] == nil {
				waiting[a.ID] = &waitingEvent{queued: row.Queued}
			}
			waiting[a.ID].addPart(a)
		}
		if err := tx.DeleteAlerts(ctx, q, math.MaxInt64); err != nil {
			return err
		}
	}
	var alerts []store.Alert
	for _, id := range slices.Sorted(maps.Keys(waiting)) {
		alerts = append(alerts, rowsOf(hook, waiting[id].listAlerts(), waiting[id].queued)...)
	}
	for _, q := range to {
		if err := queueMissing(ctx, tx, q, alerts); err != nil {
			return err
		}
	}
	return nil
}

// queueMissing adds the alerts of those events of which a queue has none.
func queueMissing(ctx context.Context, tx *store.Tx, q store.AlertQueue, alerts []store.Alert) error {
	rows, err := tx.Alerts(ctx, q, 0, maxQueued)
	if err != nil {
		return err
	}
	has := make(map[int64]bool, len(rows))
	for _, row := range rows {
		has[row.ID>>partBits] = true
	}
	missing := slices.DeleteFunc(slices.Clone(alerts), func(a store.Alert) bool { return has[a.ID>>partBits] })
	_, err = tx.QueueAlerts(ctx, q, missing, maxQueued)
	return err
}
