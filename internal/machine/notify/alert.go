package notify

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// Alert is an event as hooks and webhooks get it.
type Alert struct {
	ID       int64       `json:"id"`
	Machine  string      `json:"machine"`
	Way      string      `json:"way,omitempty"`
	Name     string      `json:"name"`
	Level    event.Level `json:"level"`
	Text     string      `json:"text"`
	Value    string      `json:"value,omitempty"`
	Time     time.Time   `json:"time"`
	Since    time.Time   `json:"since"`
	Received time.Time   `json:"received"`
	Machines string      `json:"machines,omitempty"` // Machines is folded, and set if there are several.
	Was      event.Level `json:"was,omitempty"`      // Was is the level of the alert that this one follows.

	brief bool // No ok will follow.
}

// MaxNames is the number of machines that one alert can name. An event with more counts for its first machine.
const MaxNames = 20_000

// maxFolded is the number of bytes that the machines get in a line of text.
const maxFolded = 500

// TestAlert returns the event of dominion alert test.
func TestAlert() Alert {
	now := time.Now().UTC()
	const text = "This is a test; nothing is wrong."
	return Alert{Machine: "overlord", Name: "test", Text: text, Time: now, Since: now, Received: now}
}

// Names returns the machines, sorted.
func (a Alert) Names() []string {
	names, err := target.Unfold(a.Machines)
	if err != nil || len(names) == 0 || len(names) > MaxNames { // A sub-overlord may have sent anything.
		return []string{a.Machine}
	}
	slices.Sort(names)
	return names
}

// About returns the alert for some of its machines.
func (a Alert) About(names []string) Alert {
	if a.Machine, a.Machines = names[0], ""; len(names) > 1 {
		a.Machines = target.Fold(names)
	}
	return a
}

func (a Alert) summary(room int) string {
	machines := truncate.Line(path.Join(a.Way, cmp.Or(a.Machines, a.Machine)), room)
	return fmt.Sprintf("%s: %s: %s", a.Level, machines, a.Name)
}

// Split divides an alert so that each part fits into one message with the names of all its machines.
func (h Hook) Split(a Alert) (parts []Alert) {
	switch h.Kind() {
	case PagerDuty:
		for _, name := range a.Names() {
			parts = append(parts, a.About([]string{name}))
		}
		return parts
	case Slack, Mattermost, Discord, Teams:
		if len(a.Way)+len(a.Machines) < maxFolded {
			break
		}
		if names := a.Names(); len(names) > 1 {
			half := len(names) / 2
			return append(h.Split(a.About(names[:half])), h.Split(a.About(names[half:]))...)
		}
	}
	return []Alert{a}
}

// merge joins the alerts that differ only in their machines. The alerts about one machine keep their order.
func merge(alerts []Alert) []Alert {
	type key struct {
		level                  event.Level
		way, name, text, value string
	}
	var out []Alert
	var names [][]string
	newest, last := make(map[key]int), make(map[string]int) // The values are indexes of out.
	for _, a := range alerts {
		k, own := key{a.Level, a.Way, a.Name, a.Text, a.Value}, a.Names()
		at, found := newest[k]
		if !found || slices.ContainsFunc(own, func(name string) bool { return last[name] > at }) {
			at, newest[k] = len(out), len(out)
			out, names = append(out, a), append(names, nil)
		}
		names[at] = append(names[at], own...)
		for _, name := range own {
			last[name] = at
		}
	}
	for i, a := range out {
		out[i] = a.About(slices.Compact(slices.Sorted(slices.Values(names[i]))))
	}
	return out
}

// linesOf returns the alerts as lines of text, oldest first. Only a single alert can lose names of machines.
func linesOf(alerts []Alert) (lines []string) {
	room := maxFolded
	if len(alerts) > 1 {
		room = 1 << 20 // Fit measures the result.
	}
	for _, a := range merge(alerts) {
		lines = append(lines, a.summary(room)+": "+a.Text)
	}
	return lines
}

// subjectOf sums up how things stand after the alerts, the worst first.
func subjectOf(alerts []Alert) string {
	type key struct{ way, name, machine string }
	levels := make(map[key]event.Level)
	for _, a := range alerts {
		for _, machine := range a.Names() {
			levels[key{a.Way, a.Name, machine}] = a.Level
		}
	}
	machines := make(map[Alert][]string)
	for k, level := range levels {
		state := Alert{Level: level, Way: k.way, Name: k.name}
		machines[state] = append(machines[state], k.machine)
	}
	states := slices.SortedFunc(maps.Keys(machines), func(a, b Alert) int {
		return cmp.Or(cmp.Compare(b.Level, a.Level), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Way, b.Way))
	})
	var parts []string
	for _, state := range states[:min(len(states), 3)] {
		parts = append(parts, state.About(machines[state]).summary(100))
	}
	if more := len(states) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}
