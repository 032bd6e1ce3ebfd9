// Package preview compares two versions of a setting, such as a group or a schedule, without showing their secrets.
package preview

import (
	"cmp"
	"slices"

	"dominion/api/apipb"
)

// The values of apipb.Preview.Action.
const (
	Add    = "add"
	Change = "change"
	Remove = "remove"
	None   = "none"
)

// Field is one part of a setting.
type Field struct {
	Name  string
	Value string // Value is what gets compared. It is empty if the part is not set.
	Shown string // Shown takes the place of a Value that is secret or unreadable. It may be empty.
}

// Secret returns a field whose value is never shown.
func Secret(name, value string) Field { return Field{Name: name, Value: value, Shown: "(secret)"} }

func (f Field) show() string {
	if f.Value == "" {
		return ""
	}
	return cmp.Or(f.Shown, f.Value)
}

// Compare returns the fields that differ, by name. A version is nil if the setting does not exist.
func Compare(before, after []Field) *apipb.Preview {
	p := &apipb.Preview{Action: None}
	compare := func(name string) {
		old, next := find(before, name), find(after, name)
		if old.Value == next.Value {
			return
		}

		shown := next.show()
		if shown == old.show() {
			shown += " (changed)"
		}
		AddDifference(p, &apipb.SettingDifference{Field: name, Before: old.show(), After: shown})
	}

	for _, f := range after {
		compare(f.Name)
	}
	for _, f := range before {
		if find(after, f.Name).Name == "" {
			compare(f.Name)
		}
	}

	switch {
	case before == nil && after != nil:
		p.Action = Add
	case before != nil && after == nil:
		p.Action = Remove
	}
	return p
}

func find(fields []Field, name string) Field {
	if at := slices.IndexFunc(fields, func(f Field) bool { return f.Name == name }); at >= 0 {
		return fields[at]
	}
	return Field{}
}

// AddDifference appends a difference, after which the action is no longer None.
func AddDifference(p *apipb.Preview, d *apipb.SettingDifference) {
	p.Differences = append(p.Differences, d)
	if p.Action == None {
		p.Action = Change
	}
}

// AddStale notes why a setting must be set again even if its fields are equal. An empty reason adds nothing.
func AddStale(p *apipb.Preview, reason string) {
	if reason != "" {
		AddDifference(p, &apipb.SettingDifference{Field: "state", Before: reason, After: "set again"})
	}
}

// Changes reports whether the change would do anything.
func Changes(p *apipb.Preview) bool { return p.GetAction() != None }
