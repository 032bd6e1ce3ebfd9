package alerts

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
)

// reconcileOutages tells a pager how each outage stands, and resolves the names that none has. The store may come from
// a backup, so that is due once after each start, when every machine that is still offline has its event again. It runs
// only while the queue is empty, and in its lane, so it overtakes nothing.
func (s *Service) reconcileOutages(ctx context.Context, l *lane, d *destination) (pause time.Duration) {
	isEarly := !s.IsSettled.Load() || time.Since(s.began) < s.Config.Presence.AwayAfter()+joinTime
	if !d.Hook.Pages() || isEarly || l.reconciled.Swap(true) {
		return 0
	}
	alerts, err := s.listOutageStates(ctx, d)
	if err != nil { // The store reports its own faults.
		l.reconciled.Store(false)
		return firstPause
	}

	for _, a := range alerts {
		if f, _ := s.attempt(ctx, l, d, []notify.Alert{a}); f != nil && !f.Content {
			l.reconciled.Store(false)
			return l.pace.fail(f, 1, 0)
		}
	}
	return 0
}

// listOutageStates returns an alert for each name of a destination's outages, the open ones first.
func (s *Service) listOutageStates(ctx context.Context, d *destination) (alerts []notify.Alert, err error) {
	ctx, stop := context.WithTimeout(ctx, storeTime)
	defer stop()
	stored, found, err := metaOutages.At(d.name).Get(ctx, s.Storage.DB)
	if err != nil || !found && d.Hook.MergeOffline == 0 {
		return nil, err
	}

	all, now := stored.unfold(), time.Now()
	for _, name := range s.listFreeNames(d.name, all, "") {
		all = append(all, &outage{name: name, since: now, opened: now})
	}
	for _, o := range all {
		alerts = append(alerts, o.toAlert(0, now))
	}
	return alerts, nil
}

// pruneOutages takes out the machines that will get no ok, because their events are gone, or an older program has
// routed it. It runs each minute, because such a machine raises no page when it goes offline again.
func (s *Service) pruneOutages(ctx context.Context) error {
	isAnyOpen := slices.ContainsFunc(slices.Collect(maps.Values(s.routing.outages)), func(open outages) bool {
		return len(open) > 0
	})
	if !isAnyOpen || time.Since(s.routing.outagesPruned) < time.Minute {
		return nil
	}
	s.routing.outagesPruned = time.Now()

	rows, err := s.Storage.DB.OpenEventsNamed(ctx, awayEvent)
	if err != nil {
		return err
	}
	hasEvent := make(map[store.AlertSubject]bool)
	for _, row := range rows {
		a := eventstore.AlertOf(row)
		for _, machine := range a.Names() {
			hasEvent[subjectOf(a, machine)] = true
		}
	}

	for name, open := range s.routing.outages {
		hasChanged := false
		for _, o := range open {
			before := len(o.machines)
			maps.DeleteFunc(o.machines, func(m store.AlertSubject, _ bool) bool {
				return !hasEvent[m] && !s.mayBeOffline(m)
			})
			hasChanged = hasChanged || len(o.machines) < before
		}
		if !hasChanged {
			continue
		}

		s.routing.outages[name] = open.dropEnded()
		err := s.Storage.DB.Update(ctx, func(tx *store.Tx) error { return s.saveOutages(ctx, tx, name) })
		s.requestReconciling(name) // Even a write that fails may have got through.
		if err != nil {
			return err
		}
	}
	return nil
}

// mayBeOffline asks the fleet about a machine. Only a sub-overlord knows about those below it.
func (s *Service) mayBeOffline(m store.AlertSubject) bool {
	if m.Way != "" {
		sub, _, _ := strings.Cut(m.Way, "/")
		_, isKnown := s.Fleet.State(sub)
		return isKnown
	}
	state, isKnown := s.Fleet.State(m.Machine)
	return isKnown && state.Session == nil
}

func (s *Service) requestReconciling(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, l := range s.lanes {
		if q.Destination == name {
			l.reconciled.Store(false)
		}
	}
}
