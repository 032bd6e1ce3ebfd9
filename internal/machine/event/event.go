// Package event defines events. An event reports that a machine's rule has changed state. Machines create
// events; overlords store them and forward them to their parents.
//
// The JSON form has these members, with times in RFC 3339 format:
//
//	index    position in its feed, counted from 0
//	name     the rule's name, "disk-full"
//	level    "ok", "warning", "unknown" or "critical": the new state
//	text     one line for people
//	value    the figures behind it; omitted if there are none
//	time     when it was raised, by the machine's clock
//	since    when the state began
//	machine  in an event that a sub-overlord forwards: the machine that raised it
//	way      the overlords in between, separated by slashes; the machine's own is last
package event

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
)

// Limits of one event.
const (
	MaxText     = 1 << 10  // bytes
	MaxValue    = 256      // bytes
	MaxMachines = 16 << 10 // bytes of folded names
	MaxWay      = call.MaxHops * (call.MaxName + 1)
)

// Level is the severity of a state: higher is worse. The numbers are stored, so they must never change.
type Level uint8

// The levels. A rule that cannot be evaluated is Unknown.
const (
	OK Level = iota
	Warning
	Unknown
	Critical
)

// ErrLevel is wrapped by errors about an invalid level.
var ErrLevel = errors.New("not a valid level")

// Levels returns the names of the levels, lowest first.
func Levels() []string { return []string{"ok", "warning", "unknown", "critical"} }

// ParseLevel reads a level's name.
func ParseLevel(s string) (Level, error) {
	for i, name := range Levels() {
		if s == name {
			return Level(i), nil
		}
	}
	return 0, fmt.Errorf("%w: %.40q; available: %s", ErrLevel, s, strings.Join(Levels(), ", "))
}

// String returns the name.
func (l Level) String() string {
	if l > Critical {
		return fmt.Sprintf("level %d", uint8(l))
	}
	return Levels()[l]
}

// MarshalText implements encoding.TextMarshaler.
func (l Level) MarshalText() ([]byte, error) {
	if l > Critical {
		return nil, fmt.Errorf("%w: %d", ErrLevel, uint8(l))
	}
	return []byte(l.String()), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Level) UnmarshalText(b []byte) (err error) {
	*l, err = ParseLevel(string(b))
	return err
}

// Event is one state change of a rule.
type Event struct {
	Index   int64     `json:"index"`
	Name    string    `json:"name"`
	Level   Level     `json:"level"`
	Text    string    `json:"text"`
	Value   string    `json:"value,omitempty"`
	Time    time.Time `json:"time"`
	Since   time.Time `json:"since"`
	Machine string    `json:"machine,omitempty"`
	Way     string    `json:"way,omitempty"`
	// Machines is a folded list if the event covers several machines. Machine is then the first.
	Machines string `json:"machines,omitempty"`
}

var nameShape = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// CheckName validates a rule's name: at most 63 letters, digits, dots, underscores and hyphens.
func CheckName(name string) error {
	if !nameShape().MatchString(name) {
		return fmt.Errorf("%.80q is not a valid rule name: use at most 63 letters, digits, dots, underscores and "+
			"hyphens", name)
	}
	return nil
}

// Check validates an event from a peer.
func (e *Event) Check() error {
	if err := CheckName(e.Name); err != nil {
		return err
	}
	switch {
	case e.Index < 0:
		return fmt.Errorf("index %d", e.Index)
	case e.Level > Critical:
		return fmt.Errorf("%w: %d", ErrLevel, uint8(e.Level))
	case len(e.Text) > MaxText || truncate.Line(e.Text, MaxText) != e.Text:
		return fmt.Errorf("the event's text (%d bytes) is too long, or is not a single line", len(e.Text))
	case len(e.Value) > MaxValue || truncate.Line(e.Value, MaxValue) != e.Value:
		return fmt.Errorf("the event's value (%d bytes) is too long, or is not a single line", len(e.Value))
	case !sane(e.Time) || !sane(e.Since):
		return fmt.Errorf("the event's time %v or start time %v is out of range", e.Time, e.Since)
	case len(e.Machines) > MaxMachines || truncate.Line(e.Machines, MaxMachines) != e.Machines || e.Machine == "" && e.Machines != "":
		return fmt.Errorf("the event's list of machines (%d bytes) is too long, is not a single line, or is set "+
			"without a first machine", len(e.Machines))
	case (e.Machine == "") && e.Way != "":
		return errors.New("the event has a route but no machine")
	}
	if e.Machine == "" {
		return nil
	}
	names := []string{e.Machine}
	if e.Way != "" {
		names = append(names, strings.Split(e.Way, "/")...)
	}
	if len(names) > call.MaxHops+1 {
		return fmt.Errorf("the event's route is too long (%d overlords)", len(names)-1)
	}
	for _, n := range names {
		if p, err := call.ParseName(n); err != nil || p != n {
			return fmt.Errorf("%.80q is not a valid machine name", n)
		}
	}
	return nil
}

// sane reports whether a time can be stored in milliseconds and formatted as RFC 3339. It checks the year
// in UTC, because the zone is not stored.
func sane(t time.Time) bool { return t.UTC().Year() >= 1970 && t.UTC().Year() < 9999 }
