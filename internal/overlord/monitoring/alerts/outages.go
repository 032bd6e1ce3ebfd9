package alerts

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
)

// An outage is the one incident that a destination gets for many machines that went offline together. It is sent as
// the alert "away" of an invented machine. Each outage has its own name, so one that a dead machine keeps open does not
// hide the next. But a destination has only a few names, so that reconcileOutages can resolve those that a restored
// store has never heard of.
const (
	awayEvent    = "away"
	outagePrefix = "outage:" // No machine's name has a colon.
	maxOutages   = 10        // While a destination has so many, each further machine gets its own incident.
	joinTime     = 2 * time.Minute
)

type outage struct {
	name     string
	since    time.Time // since is when the first machine went offline.
	opened   time.Time // opened is when its event was received.
	machines map[store.AlertSubject]bool
}

// outages has the open outages of one destination, the oldest first.
type outages []*outage

// findMachine returns the outage that has a machine, or nil.
func (all outages) findMachine(subject store.AlertSubject) *outage {
	if at := slices.IndexFunc(all, func(o *outage) bool { return o.machines[subject] }); at >= 0 {
		return all[at]
	}
	return nil
}

// findYoung returns an outage that machines can still join, or nil.
func (all outages) findYoung(now time.Time) *outage {
	for _, o := range all {
		if now.Sub(o.opened).Abs() <= joinTime && len(o.machines) < maxOpen {
			return o
		}
	}
	return nil
}

func (all outages) hasName(name string) bool {
	return slices.ContainsFunc(all, func(o *outage) bool { return o.name == name })
}

func (all outages) dropEnded() outages {
	return slices.DeleteFunc(all, func(o *outage) bool { return len(o.machines) == 0 })
}

// toAlert returns the alert that says how the outage stands. It is an ok if no machine is left.
func (o *outage) toAlert(id int64, now time.Time) notify.Alert {
	a := notify.Alert{
		ID: id, Machine: o.name, Name: awayEvent, Time: now.UTC(), Since: o.since.UTC(), Received: o.opened.UTC(),
	}
	if len(o.machines) == 0 {
		a.Was, a.Text = event.Critical, "none of the machines in this outage is offline any more"
		return a
	}

	var lists []string
	folded := o.foldMachines()
	for _, way := range slices.Sorted(maps.Keys(folded)) {
		lists = append(lists, path.Join(way, folded[way]))
	}
	text := phrase.Plural(len(o.machines), "machine") + " offline: " + strings.Join(lists, " ")
	a.Level, a.Text = event.Critical, truncate.Line(text, event.MaxText)
	return a
}

func isOutage(a notify.Alert) bool { return strings.HasPrefix(a.Machine, outagePrefix) }

func subjectOf(a notify.Alert, machine string) store.AlertSubject {
	return store.AlertSubject{Way: a.Way, Machine: machine, Name: a.Name}
}

// listFreeNames returns the names that no open outage of a destination has. They are the same on each host and after
// a restore, and differ from those of other destinations and overlords, which may share the receiver. The list begins
// after a name, so that a silence for one outage does not cover the next.
func (s *Service) listFreeNames(destination string, open outages, after string) (names []string) {
	owner := sha256.Sum256(fmt.Appendln(nil, s.Keys.Pin(), s.Config.Name, destination))
	for i := range maxOutages {
		names = append(names, fmt.Sprintf("%s%x:%d", outagePrefix, owner[:4], i+1))
	}
	next := slices.Index(names, after) + 1
	return slices.DeleteFunc(slices.Concat(names[next:], names[:next]), open.hasName)
}

// mergeOffline applies an event to the outages of a destination. own has the machines of the event that concern the
// destination. It returns the alerts about outages, and the machines that need alerts of their own.
func (s *Service) mergeOffline(ctx context.Context, b *batch, d *destination, a notify.Alert, own []string,
) (merged []notify.Alert, single []string) {
	if a.Name != awayEvent {
		return nil, own
	}
	var changed outages
	if a.Level == event.OK {
		changed, single = s.leaveOutages(b, d.name, a, own)
	} else {
		changed = s.joinOutage(ctx, b, d, a)
		single = slices.DeleteFunc(slices.Clone(own), func(machine string) bool {
			return s.routing.outages[d.name].findMachine(subjectOf(a, machine)) != nil
		})
	}
	if !d.Hook.Pages() && d.Hook.Service != parked { // A chat has replaced the pager, and wants the machines' names.
		return nil, own
	}

	for _, o := range changed {
		merged = append(merged, o.toAlert(a.ID, a.Received))
	}
	return merged, single
}

// leaveOutages takes the machines of an ok out of their outages. It returns the outages that have ended, and the
// machines that were in none.
func (s *Service) leaveOutages(b *batch, name string, a notify.Alert, own []string) (ended outages, others []string) {
	open := s.routing.outages[name]
	for _, machine := range own {
		o := open.findMachine(subjectOf(a, machine))
		if o == nil {
			others = append(others, machine)
			continue
		}

		delete(o.machines, subjectOf(a, machine))
		b.changedOutages[name] = true
		if len(o.machines) == 0 {
			ended = append(ended, o)
		}
	}
	if len(ended) > 0 {
		s.routing.outages[name] = open.dropEnded()
	}
	return ended, others
}

// joinOutage puts the machines that have just gone offline into an outage that has just begun, or into a new one if
// they are enough. It returns that outage, if there is one.
func (s *Service) joinOutage(ctx context.Context, b *batch, d *destination, a notify.Alert) outages {
	open := s.routing.outages[d.name]
	young := open.findYoung(a.Received)
	if d.Hook.MergeOffline == 0 || a.Level != event.Critical || young == nil && len(open) >= maxOutages {
		return nil
	}
	fresh := s.listNewlyOffline(ctx, b, d, a)
	if len(fresh) == 0 {
		return nil
	}
	for _, row := range b.later { // Long names and sub-overlords divide one outage into several events.
		isTogether := row.Name == awayEvent && row.Received.Sub(a.Received).Abs() <= joinTime
		if isTogether && row.Level == int(event.Critical) && len(fresh) < maxOpen {
			maps.Copy(fresh, s.listNewlyOffline(ctx, b, d, eventstore.AlertOf(row)))
		}
	}

	if young != nil {
		maps.Copy(young.machines, fresh)
		b.changedOutages[d.name] = true
		return outages{young}
	}
	if len(fresh) <= int(d.Hook.MergeOffline) {
		return nil
	}

	name := s.listFreeNames(d.name, open, s.routing.lastOutage[d.name])[0]
	s.routing.lastOutage[d.name] = name
	o := &outage{name: name, since: a.Since, opened: a.Received, machines: fresh}
	s.routing.outages[d.name], b.changedOutages[d.name] = append(open, o), true
	return outages{o}
}

// listNewlyOffline returns the machines of an event that a destination asks for, and that have no incident there.
func (s *Service) listNewlyOffline(ctx context.Context, b *batch, d *destination, a notify.Alert,
) map[store.AlertSubject]bool {
	names := a.Names()
	wants := s.filterOf(ctx, b, d, a, names)
	fresh := make(map[store.AlertSubject]bool)
	for _, machine := range names {
		if subject := subjectOf(a, machine); wants(machine) && !s.routing.wasTold(d.name, subject) {
			fresh[subject] = true
		}
	}
	return fresh
}

// dropRepeats leaves out the machines that are offline and have their own incident. Whenever some machines of an event
// return, the others get a new event, which would otherwise be one request for each of them.
func (s *Service) dropRepeats(d *destination, a notify.Alert, machines []string) []string {
	if d.Hook.MergeOffline == 0 || a.Name != awayEvent {
		return machines
	}
	return slices.DeleteFunc(slices.Clone(machines), func(machine string) bool {
		row := s.routing.open[subjectOf(a, machine)]
		return row.Level == int(a.Level) && slices.Contains(row.Destinations, d.name)
	})
}
