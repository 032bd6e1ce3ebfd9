package alerts

import (
	"context"
	"maps"
	"time"

	"dominion/internal/machine/notify"
	"dominion/internal/store"
)

// PagerDuty takes one machine in a request, and about 120 requests a minute. So only the first parts of an event keep
// their place in its queue. Later events overtake the other parts, unless they are about the same machine and rule.
const firstParts = maxOutages

func isLatePart(row store.Alert) bool { return row.ID&(1<<partBits-1) >= firstParts }

// overtaking is what a lane knows about the alerts that wait in their place.
type overtaking struct {
	scanned int64                        // All alerts up to this id wait in their place.
	last    map[store.AlertSubject]int64 // last has the newest of them for each machine and rule.
}

func (o *overtaking) keepInPlace(row store.Alert, a notify.Alert) {
	if o.last == nil {
		o.last = make(map[store.AlertSubject]int64)
	}
	o.scanned, o.last[subjectOf(a, a.Machine)] = row.ID, row.ID
}

// deliverOvertaking sends an alert that may overtake the head of the queue. It reports whether it has tried one.
func (s *Service) deliverOvertaking(ctx context.Context, l *lane, d *destination, head store.Alert,
) (pause time.Duration, hasTried bool) {
	isProbing := l.pace.skip > 0 || l.pace.passed > 0
	mayRepeat := l.deleted < l.done // A restart would send these again, after their ok.
	if d.Hook.Kind() != notify.PagerDuty || !isLatePart(head) || isProbing || mayRepeat {
		return 0, false
	}
	row, a, found := s.findOvertaking(ctx, l)
	if !found {
		return 0, false
	}

	f, since := s.attempt(ctx, l, d, []notify.Alert{a})
	if f != nil && !f.Content {
		if time.Since(since) >= expireAfter {
			s.expire(ctx, l.queue, head.Queued)
		}
		return l.pace.fail(f, 1, 0), true
	}
	if f != nil || s.deleteOne(ctx, l.queue, row.ID) != nil { // It will come again, so its ok must stay behind it.
		l.overtaking.keepInPlace(row, a)
	}
	l.pace.backoff.Reset()
	return 0, true
}

// findOvertaking returns the oldest alert that need not wait. It reads each waiting alert only once.
func (s *Service) findOvertaking(ctx context.Context, l *lane) (row store.Alert, a notify.Alert, found bool) {
	ctx, stop := context.WithTimeout(ctx, storeTime)
	defer stop()
	o := &l.overtaking
	for {
		rows, err := s.Storage.DB.Alerts(ctx, l.queue, max(l.done, o.scanned), maxInMessage)
		if err != nil || len(rows) == 0 { // The store reports its own faults.
			return row, a, false
		}

		maps.DeleteFunc(o.last, func(_ store.AlertSubject, id int64) bool { return id <= l.done })
		for _, row := range rows {
			a := s.decodeAlert(row)
			if _, isBehind := o.last[subjectOf(a, a.Machine)]; !isBehind && !isLatePart(row) {
				return row, a, true
			}
			o.keepInPlace(row, a)
		}
	}
}

func (s *Service) deleteOne(ctx context.Context, q store.AlertQueue, id int64) error {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), storeTime)
	defer stop()
	defer s.recount.Store(true)
	return s.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.DeleteAlert(ctx, q, id) })
}
