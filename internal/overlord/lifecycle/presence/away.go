package presence

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
	"dominion/target"
)

const (
	awayEvent   = "away"
	together    = time.Minute      // sessions that end this close share one event: heartbeats are not in step
	restartTime = 30 * time.Minute // allowed for a restart that no call waits for
)

// Raise stores the due events about absent and cloned machines.
func (w *Watcher) Raise(ctx context.Context) error {
	now := time.Now()
	due, told := w.closeReturned(now)
	absent := w.withoutEvent(told, now)
	w.awaitsAbsent.Store(len(absent) > 0)
	due = slices.Concat(due, awayEvents(absent, now, w.after), w.Fleet.CloneEvents(w.open, now, w.after))
	if len(due) == 0 {
		return nil
	}
	for i := range due {
		due[i].Time, due[i].Received = now, now
	}
	if err := w.events.Raise(ctx, due); err != nil {
		return err
	}
	w.open = slices.DeleteFunc(w.open, func(e store.Event) bool {
		return slices.ContainsFunc(due, func(d store.Event) bool { return d.Machine == e.Machine && d.Name == e.Name })
	})
	w.open = append(w.open, slices.DeleteFunc(due, func(e store.Event) bool { return e.Level == int(event.OK) })...)
	return nil
}

// closeReturned closes the events whose machines are back, and returns the machines of the events that
// stay open. If only some are back, the others get time to follow. Then the ok names only those that are back,
// and the others get a new event.
func (w *Watcher) closeReturned(now time.Time) (due []store.Event, told map[string]bool) {
	told = make(map[string]bool)
	for _, e := range w.open {
		if e.Name != awayEvent {
			continue
		}
		names, _ := target.Unfold(cmp.Or(e.Machines, e.Machine)) // awayEventsOf folded them
		slices.Sort(names)
		var back, removed []string
		var still []absence
		settled := false
		for _, name := range names {
			switch m, ok := w.Fleet.State(name); {
			case !ok:
				removed = append(removed, name)
			case m.Session == nil:
				still = append(still, absenceOf(name, m))
			default:
				back, settled = append(back, name), settled || now.Sub(m.Since) >= min(w.after, 2*together)
			}
		}
		if len(still) > 0 && !settled && len(removed) == 0 {
			for _, name := range names {
				told[name] = true
			}
			continue
		}
		// Both parts keep the order of the names, so one of them has the first machine and closes the old event.
		due = slices.Concat(due, returnEvents(e, back, removed, now), awayEventsOf(still, now))
		for _, a := range still {
			told[a.name] = true
		}
	}
	return due, told
}

// returnEvents returns the event that ends e for the machines that are back or removed, or several if their names are
// too long for one.
func returnEvents(e store.Event, back, removed []string, now time.Time) []store.Event {
	names := slices.Sorted(slices.Values(slices.Concat(back, removed)))
	if len(names) == 0 {
		return nil
	}
	folded := target.Fold(names)
	if len(folded) > event.MaxMachines {
		b, r := len(back)/2, (len(removed)+1)/2
		return append(returnEvents(e, back[:b], removed[:r], now), returnEvents(e, back[b:], removed[r:], now)...)
	}
	var texts []string
	if len(back) > 0 {
		texts = append(texts, "back: "+target.Fold(back))
	}
	if len(removed) > 0 {
		texts = append(texts, "removed: "+target.Fold(removed))
	}
	e.Level, e.Text, e.Since = int(event.OK), truncate.Line(strings.Join(texts, "; "), event.MaxText), now
	if e.Machine, e.Machines = names[0], ""; len(names) > 1 {
		e.Machines = folded
	}
	return []store.Event{e}
}

// absence is a machine that is away.
type absence struct {
	name, why string
	since     time.Time
	lasted    time.Duration // counts only the time since this overlord started
}

func absenceOf(name string, m sessiontable.State) absence {
	a := absence{name: name, why: m.Reason, since: m.Since}
	if m.Sub {
		a.why += "; it is a sub-overlord, so its machines are unreachable"
	}
	return a
}

// NewExcuses returns a function that reports whether an offline machine is in maintenance, or in a planned restart.
func (w *Watcher) NewExcuses(now time.Time) func(name string, m *sessiontable.State) bool {
	restarts := slices.DeleteFunc(w.jobs.Table.All(), func(r *jobs.Running) bool {
		return !r.Run.Plan.Restarts || r.Run.Plan.Order.Early(now)
	})
	return func(name string, m *sessiontable.State) bool {
		return w.Storage.Maintenance().Covers(name, now) ||
			m.Since.After(m.Restart.Add(-together)) && now.Before(m.Restart.Add(restartTime)) ||
			slices.ContainsFunc(restarts, func(r *jobs.Running) bool { return r.Run.Awaits(name) })
	}
}

// withoutEvent returns the absent permanent machines that have no event and no excuse.
func (w *Watcher) withoutEvent(told map[string]bool, now time.Time) (out []absence) {
	f := &w.Fleet
	if known, up := f.Count(); known == up {
		return nil
	}
	isExcused := w.NewExcuses(now)
	for name, m := range f.Absent {
		if _, isEphemeral := w.Storage.Ephemeral.Own(name); isEphemeral || told[name] || isExcused(name, m) {
			continue
		}
		a := absenceOf(name, *m)
		a.lasted = min(now.Sub(m.Since), now.Sub(w.began))
		// A time in the future was stored by a clock that was ahead. The clock is read again, because a session may
		// have ended since now.
		if m.Since.After(time.Now()) {
			a.lasted = now.Sub(w.began)
		}
		out = append(out, a)
	}
	return out
}

// awayEvents returns the event for the first machines that left together, once all are away long enough.
func awayEvents(all []absence, now time.Time, after time.Duration) []store.Event {
	if len(all) == 0 {
		return nil
	}
	longest := slices.MaxFunc(all, func(a, b absence) int { return cmp.Compare(a.lasted, b.lasted) }).lasted
	all = slices.DeleteFunc(all, func(a absence) bool { return longest-a.lasted > min(together, after) })
	if slices.ContainsFunc(all, func(a absence) bool { return a.lasted < after }) {
		return nil
	}
	slices.SortFunc(all, func(a, b absence) int { return cmp.Compare(a.name, b.name) })
	return awayEventsOf(all, now)
}

// awayEventsOf returns one event, or several if the names are too long for one.
func awayEventsOf(all []absence, now time.Time) []store.Event {
	if len(all) == 0 {
		return nil
	}
	names, whys := make([]string, len(all)), make(map[string]bool)
	for i, a := range all {
		names[i], whys[a.why] = a.name, true
	}
	folded := target.Fold(names)
	if half := len(all) / 2; len(folded) > event.MaxMachines {
		return append(awayEventsOf(all[:half], now), awayEventsOf(all[half:], now)...)
	}
	since := slices.MinFunc(all, func(a, b absence) int { return a.since.Compare(b.since) }).since
	e := store.Event{Machine: names[0], Name: awayEvent, Level: int(event.Critical), Since: since}
	e.Text = sessiontable.AwayText(since, now, truncate.Line(strings.Join(slices.Sorted(maps.Keys(whys)), ", "), sessiontable.MaxRefusal))
	if len(all) > 1 {
		e.Machines, e.Text = folded, truncate.Line(fmt.Sprintf("%d machines are %s: %s", len(all), e.Text, folded), event.MaxText)
	}
	return []store.Event{e}
}
