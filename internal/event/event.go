// Package event says what an event is: a rule of a machine has found another state
// than before. Machines make them, overlords keep them and pass them up.
//
// In JSON, times are as RFC 3339 has them:
//
//	index    where it stands in its feed, counted from 0
//	name     of the rule, "disk-full"
//	level    "ok", "warning", "unknown" or "critical": the state now
//	text     for people, one line
//	value    the figures behind it; left out: none
//	time     when it was raised, by the machine's clock
//	since    since when it has been so
//	machine  of one that a sub-overlord passes up: whose it is
//	way      and the overlords between, the one next to that machine last, with a slash between them
package event

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/lazyregexp"
	"dominion/internal/truncate"
)

// Limits of one event.
const (
	MaxText     = 1 << 10  // bytes
	MaxValue    = 256      // bytes
	MaxMachines = 16 << 10 // bytes of folded names
	MaxWay      = call.MaxHops * (call.MaxName + 1)
)

// Level is how bad a state is: the higher, the worse. The numbers are stored and are
// never given to others.
type Level uint8

// The levels. A rule that cannot be judged is Unknown.
const (
	OK Level = iota
	Warning
	Unknown
	Critical
)

// ErrLevel is wrapped by errors about the name of a level.
var ErrLevel = errors.New("no level")

// Levels returns the names, the least first.
func Levels() []string { return []string{"ok", "warning", "unknown", "critical"} }

// ParseLevel reads a level's name.
func ParseLevel(s string) (Level, error) {
	for i, name := range Levels() {
		if s == name {
			return Level(i), nil
		}
	}
	return 0, fmt.Errorf("%w: %.40q; there are %s", ErrLevel, s, strings.Join(Levels(), ", "))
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

// Event is one event.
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
	// Machines is a folded list if the event tells of several, of which Machine is the first.
	Machines string `json:"machines,omitempty"`
}

var nameShape = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// CheckName says whether a rule may have a name: at most 63 letters, digits, dots,
// underscores and hyphens.
func CheckName(name string) error {
	if !nameShape().MatchString(name) {
		return fmt.Errorf("%.80q is no name of a rule: at most 63 letters, digits, dots, underscores and hyphens", name)
	}
	return nil
}

// Check says what is wrong with an event that somebody else made.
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
		return fmt.Errorf("a text of %d bytes that is no line, or too long", len(e.Text))
	case len(e.Value) > MaxValue || truncate.Line(e.Value, MaxValue) != e.Value:
		return fmt.Errorf("a value of %d bytes that is no line, or too long", len(e.Value))
	case !sane(e.Time) || !sane(e.Since):
		return fmt.Errorf("times %v and %v", e.Time, e.Since)
	case len(e.Machines) > MaxMachines || truncate.Line(e.Machines, MaxMachines) != e.Machines || e.Machine == "" && e.Machines != "":
		return fmt.Errorf("a list of machines of %d bytes that is no line, too long, or has no first", len(e.Machines))
	case (e.Machine == "") && e.Way != "":
		return errors.New("a way without a machine")
	}
	if e.Machine == "" {
		return nil
	}
	names := []string{e.Machine}
	if e.Way != "" {
		names = append(names, strings.Split(e.Way, "/")...)
	}
	if len(names) > call.MaxHops+1 {
		return fmt.Errorf("a way of %d overlords", len(names)-1)
	}
	for _, n := range names {
		if p, err := call.ParseName(n); err != nil || p != n {
			return fmt.Errorf("%.80q is no machine's name", n)
		}
	}
	return nil
}

// sane reports whether a time can be kept in milliseconds and written as RFC 3339 has it.
// It is kept without its zone, in which the year may be another.
func sane(t time.Time) bool { return t.UTC().Year() >= 1970 && t.UTC().Year() < 9999 }
