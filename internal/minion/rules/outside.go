package rules

import (
	"fmt"
	"strings"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/machine/inventory"
	"dominion/internal/text/truncate"
)

// outsideOpen is how long the event about a change outside Dominion stays open.
const outsideOpen = time.Hour

// outsidePrefix begins Shared.When of a rule about such changes. Signed rules have this text, so it cannot change.
const outsidePrefix = "false // outside Dominion: "

// SetOutside makes r a rule about changes in some sections that no order explains.
func (r *Shared) SetOutside(sections []string) { r.When = outsidePrefix + strings.Join(sections, ",") }

// Outside returns the sections of SetOutside, or nil for another kind of rule.
func (r *Shared) Outside() []string {
	if sections, ok := strings.CutPrefix(r.When, outsidePrefix); ok {
		return strings.Split(sections, ",")
	}
	return nil
}

// Changes finds the differences that no order explains. Observer.OutsideSince is the real one.
type Changes func(sections []string, since time.Time) (found []inventory.Difference, unwatched []string)

// raiseOutside raises an event for the changes since the rule's last one, or else corrects its level. The spool is its
// only state, so a restart repeats nothing.
func (w *Watcher) raiseOutside(r *rule, now time.Time) {
	last, since := w.Spool.last(r.name), now.Add(-outsideOpen)
	isOpen := last.Level == r.level && last.Since.After(since)
	if isOpen {
		since = last.Since
	}
	found, unwatched := w.Changes(r.outside, since)
	e := event.Event{Name: r.name, Time: now, Since: now, Text: "no change outside Dominion in the last hour"}
	switch {
	case len(found) > 0:
		e.Level, e.Since = r.level, time.UnixMilli(found[len(found)-1].TimeMs)
		e.Text = strings.TrimPrefix(r.text+": changed outside Dominion: "+describeDifferences(found), ": ")
	case isOpen:
		return
	case len(unwatched) > 0:
		e.Level, e.Text = event.Unknown, "this machine has no inventory of "+strings.Join(unwatched, ", ")
	}
	if e.Text = truncate.Line(e.Text, event.MaxText); len(found) > 0 || e.Level != last.Level {
		w.Spool.Raise(e)
	}
}

func describeDifferences(found []inventory.Difference) string {
	const maxNames = 5
	var parts []string
	for _, d := range found {
		var names []string
		for name := range d.Items.All() {
			names = append(names, name)
		}
		if more := len(names) - maxNames; more > 0 {
			names = append(names[:maxNames], fmt.Sprintf("and %d more", more))
		}
		parts = append(parts, d.Section+" ("+strings.Join(names, ", ")+")")
	}
	return strings.Join(parts, "; ")
}
