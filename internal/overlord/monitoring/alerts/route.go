package alerts

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// metaRouted holds the id of the last event that has been queued.
var metaRouted = meta.NewKey[int64]("events_alerted", meta.Decimal, meta.Fail)

const (
	routePage  = 500     // events in one transaction
	routeNames = 2000    // A transaction takes no further event once it has so many machines.
	partBits   = 15      // An alert's id is its event's, followed by the number of its part.
	maxOpen    = 200_000 // As many events are kept.
	pruneEvery = time.Hour
)

// routing is a copy of what the store says about the events that have been queued.
type routing struct {
	loaded bool
	cursor int64
	open   map[store.AlertSubject]store.OpenAlert
	pruned time.Time

	outages map[string]outages // The key is a destination. The machines of its outages are not in open.
	// lastOutage has the name of each destination's newest outage, which may have ended.
	lastOutage    map[string]string
	outagesPruned time.Time
}

// wasTold reports whether a destination knows that a rule of a machine is not ok.
func (r *routing) wasTold(destination string, subject store.AlertSubject) bool {
	return slices.Contains(r.open[subject].Destinations, destination) ||
		r.outages[destination].findMachine(subject) != nil
}

// loadRouting reads the cursor and the open alerts. A store without a cursor goes on where its hooks were, since
// they did this work before.
func (s *Service) loadRouting(ctx context.Context) error {
	db, r := s.Storage.DB, &s.routing
	cursor, found, err := metaRouted.Get(ctx, db)
	if err == nil && !found && r.open != nil {
		cursor, found = r.cursor, true
	}
	if err == nil && !found {
		cursor, found, err = eventhooks.MetaHooked.Get(ctx, db)
	}
	if err == nil && !found {
		cursor, err = db.LastEvent(ctx)
	}
	if err != nil {
		return err
	}
	r.cursor = cursor
	if err := s.loadOutages(ctx); err != nil {
		return err
	}

	rows, err := db.OpenAlerts(ctx)
	r.open, r.loaded = make(map[store.AlertSubject]store.OpenAlert, len(rows)), err == nil
	for _, row := range rows {
		r.open[row.AlertSubject] = row
	}
	return err
}

// batch is what some events add to the store.
type batch struct {
	now        time.Time
	alerts     map[store.AlertQueue][]store.Alert
	changed    map[store.AlertSubject]store.OpenAlert
	groups     map[string]groupAnswer
	unreadable map[string]bool // unreadable has the groups that have failed.

	changedOutages map[string]bool // The key is a destination.
	later          []store.Event   // later has the events that follow the one which is being routed.
}

// routeNext queues the next events for the destinations that get them. The cursor moves in the same transaction, so
// each event is queued once.
func (s *Service) routeNext(ctx context.Context, last int64) (more bool, err error) {
	r := &s.routing
	if !r.loaded {
		if err := s.loadRouting(ctx); err != nil {
			return false, err
		}
	}
	if r.cursor >= last {
		return false, s.pruneOpen(ctx)
	}
	rows, err := s.Storage.DB.Events(ctx, store.EventQuery{After: r.cursor, Limit: routePage})
	if err != nil {
		return false, err
	}
	s.mu.Lock()
	usable := s.usable
	s.mu.Unlock()
	b := &batch{
		now: time.Now(), alerts: make(map[store.AlertQueue][]store.Alert),
		changed: make(map[store.AlertSubject]store.OpenAlert), groups: make(map[string]groupAnswer),
		unreadable: make(map[string]bool), changedOutages: make(map[string]bool),
	}
	cursor, named := last, 0 // Without rows, the events have been pruned.
	for i, row := range rows {
		if cursor = row.ID; row.ID > last { // The files were read before this event came.
			cursor = last
			break
		}
		b.later = rows[i+1:]
		if named += s.routeEvent(ctx, b, eventstore.AlertOf(row), usable); named >= routeNames {
			break
		}
	}
	if err := s.saveBatch(ctx, b, cursor); err != nil {
		r.loaded = false // The copy is ahead, unless the commit got through after all.
		return false, err
	}
	r.cursor = cursor
	return cursor < last, nil
}

// routeEvent adds an event to the batch, and returns the number of its machines. A destination that was told of a
// fault gets all that follows up to the ok, whatever its level and groups are by then. So its last message is true.
func (s *Service) routeEvent(ctx context.Context, b *batch, a notify.Alert, usable map[string]*destination) int {
	names, open := a.Names(), s.routing.open
	subject := func(machine string) store.AlertSubject { return subjectOf(a, machine) }
	for _, machine := range names {
		a.Was = max(a.Was, event.Level(open[subject(machine)].Level))
	}
	concerned := maps.Clone(usable)
	for _, machine := range names {
		for _, name := range open[subject(machine)].Destinations {
			if concerned[name] == nil {
				concerned[name] = newParking(name)
			}
		}
	}
	for name := range s.routing.outages {
		if concerned[name] == nil {
			concerned[name] = newParking(name)
		}
	}
	told := make(map[string][]string) // The key is a machine.
	for _, d := range concerned {
		wants := s.filterOf(ctx, b, d, a, names)
		own := slices.DeleteFunc(slices.Clone(names), func(machine string) bool {
			return !wants(machine) && !s.routing.wasTold(d.name, subject(machine))
		})
		if len(own) == 0 {
			continue
		}
		alerts, own := s.mergeOffline(ctx, b, d, a, own)
		switch news := s.dropRepeats(d, a, own); len(news) {
		case 0:
		case len(names):
			alerts = append(alerts, a)
		default:
			alerts = append(alerts, a.About(news))
		}
		b.queueAlerts(d, alerts)
		for _, machine := range own {
			told[machine] = append(told[machine], d.name)
		}
	}
	for _, machine := range names {
		row := store.OpenAlert{AlertSubject: subject(machine), Event: a.ID, Level: int(a.Level)}
		switch _, known := open[row.AlertSubject]; {
		case a.Level != event.OK && len(told[machine]) > 0 && (known || len(open) < maxOpen):
			row.Destinations = told[machine]
			open[row.AlertSubject], b.changed[row.AlertSubject] = row, row
		case known:
			delete(open, row.AlertSubject)
			b.changed[row.AlertSubject] = row
		}
	}
	return len(names)
}

// queueAlerts adds the alerts of one event to the queues of a destination.
func (b *batch) queueAlerts(d *destination, alerts []notify.Alert) {
	if len(alerts) == 0 {
		return
	}
	rows := rowsOf(d.Hook, alerts, b.now)
	for _, q := range d.queues() {
		b.alerts[q] = append(b.alerts[q], rows...)
	}
}

// rowsOf divides the alerts of one event into the rows of a hook's queue.
func rowsOf(hook notify.Hook, alerts []notify.Alert, queued time.Time) (rows []store.Alert) {
	for _, a := range alerts {
		for _, part := range hook.Split(a) {
			body, _ := json.Marshal(part) // The store has only events that were checked.
			rows = append(rows, store.Alert{ID: a.ID<<partBits | int64(len(rows)), Queued: queued, Body: body})
		}
	}
	return rows
}

// filterOf returns the test of the machines for which a destination asks for an alert. A group that cannot be read
// lets all pass, because an alert too many is better than one too few.
func (s *Service) filterOf(ctx context.Context, b *batch, d *destination, a notify.Alert, names []string,
) func(machine string) bool {
	if d.Hook.Service == parked || a.Level < d.Hook.Level || a.Level == event.OK && d.Hook.Pages() {
		return func(string) bool { return false }
	}
	if len(d.Hook.Groups) == 0 {
		return func(string) bool { return true }
	}

	behind, concerned := s.listBehind(a, names)
	var members nameset.Set
	for _, group := range d.Hook.Groups {
		members = members.With(s.findMembers(ctx, b, group, concerned).List()...)
	}
	return func(machine string) bool { return members.Has(machine) || members.Intersect(behind[machine]).Len() > 0 }
}

// listBehind returns the machines below each sub-overlord that an alert reports as offline, and all that it concerns.
func (s *Service) listBehind(a notify.Alert, names []string) (behind map[string]nameset.Set, all nameset.Set) {
	d := s.Directory.Last()
	behind = make(map[string]nameset.Set)
	all = nameset.Of(names...)
	for _, name := range names {
		isSite := slices.ContainsFunc(d.Find(name), func(m directory.Machine) bool { return m.IsOverlord })
		if a.Name == awayEvent && isSite {
			behind[name] = d.ListBelow(name)
			all = all.With(behind[name].List()...)
		}
	}
	return behind, all
}

// findMembers returns those of some machines that are in a group, or may be.
func (s *Service) findMembers(ctx context.Context, b *batch, group string, among nameset.Set) nameset.Set {
	known := b.groups[group]
	unasked := among.Without(known.asked)
	if unasked.Len() == 0 {
		return known.members
	}

	if b.unreadable[group] {
		return among
	}
	possible, err := s.findPossibleMembers(ctx, group, unasked)
	if err != nil {
		s.Log.Warn("cannot read a group, so the destinations that filter by it get all alerts", "group",
			group, "error", err)
		b.unreadable[group] = true
		return among
	}

	b.groups[group] = groupAnswer{asked: among, members: known.members.Intersect(among).With(possible.List()...)}
	return b.groups[group].members
}

// groupAnswer is the last result of findMembers for a group. Several destinations often share the group.
type groupAnswer struct{ asked, members nameset.Set }

func (s *Service) saveBatch(ctx context.Context, b *batch, cursor int64) error {
	dropped := make(map[store.AlertQueue]int64)
	err := s.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for q, alerts := range b.alerts {
			if dropped[q], err = tx.QueueAlerts(ctx, q, alerts, maxQueued); err != nil {
				return err
			}
		}
		for row := range maps.Values(b.changed) {
			if err := tx.PutOpenAlert(ctx, row); err != nil {
				return err
			}
		}
		for name := range b.changedOutages {
			if err := s.saveOutages(ctx, tx, name); err != nil {
				return err
			}
		}
		return metaRouted.Set(ctx, tx, cursor)
	})
	for q, n := range dropped {
		if s.recount.Store(true); err == nil {
			s.noteLoss(q.Destination, n, "the queue was full")
		}
		s.mu.Lock()
		if l := s.lanes[q]; l != nil {
			signal(l.fresh)
		}
		s.mu.Unlock()
	}
	return err
}

// forgetTold takes a removed destination out of the open alerts, so that no ok is parked for it.
func (s *Service) forgetTold(ctx context.Context, name string) error {
	s.routing.loaded = false
	return s.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		if err := metaOutages.At(name).Delete(ctx, tx); err != nil {
			return err
		}
		rows, err := tx.OpenAlerts(ctx)
		for _, row := range rows {
			if at := slices.Index(row.Destinations, name); at >= 0 && err == nil {
				row.Destinations = slices.Delete(row.Destinations, at, at+1)
				err = tx.PutOpenAlert(ctx, row)
			}
		}
		return err
	})
}

// pruneOpen forgets the alerts whose events are gone without an ok.
func (s *Service) pruneOpen(ctx context.Context) error {
	r := &s.routing
	if err := s.pruneOutages(ctx); err != nil {
		r.loaded = false
		return err
	}
	if len(r.open) == 0 || time.Since(r.pruned) < pruneEvery {
		return nil
	}
	r.pruned, r.loaded = time.Now(), false
	return s.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.PruneOpenAlerts(ctx) })
}

// missingGroups returns the groups of a destination that do not exist. It does not ask a group's program.
func (s *Service) missingGroups(h notify.Hook) (missing []string) {
	for _, group := range h.Groups {
		_, _, sourced := target.Source(group)
		if !sourced && !s.targets.HasGroup(group) {
			missing = append(missing, group)
		}
	}
	return missing
}

// findPossibleMembers returns those of some machines that are in a group, or may be. It asks the sub-overlords only
// about those that their records leave unknown.
func (s *Service) findPossibleMembers(ctx context.Context, name string, among nameset.Set) (nameset.Set, error) {
	q := targets.GroupQuery{Names: []string{name}, Among: append([]string{}, among.List()...)}
	groups, err := s.targets.FindGroups(ctx, q)
	recorded, exists := groups[name]
	if !exists {
		return nameset.Set{}, cmp.Or(err, groupsource.ErrNoGroup)
	}

	if len(recorded.Unknown) > 0 {
		q.Among = recorded.Unknown
		q.Freshness = targets.ByAsking
		groups, err = s.targets.FindGroups(ctx, q)
	}
	possible := slices.Concat(recorded.Members, recorded.Disputed, groups[name].Members, groups[name].Unknown)
	return nameset.Of(possible...).Intersect(among), err
}
