package schedules

import (
	"strings"

	"dominion/internal/text/shellword"
	"dominion/internal/text/truncate"
)

// Typed is a target with groups or a condition, as its operator has given it. Machines ignore it. It is signed, so
// that the overlord cannot choose what the next signature is for.
type Typed struct {
	Target  string `json:"target"`
	Exclude string `json:"exclude,omitempty"`
	Where   string `json:"where,omitempty"`
}

// String returns the target with its flags, or "" for the zero value.
func (t Typed) String() string {
	text := t.Target
	if t.Exclude != "" {
		text += " -x " + t.Exclude
	}
	if t.Where != "" {
		text += " --where " + shellword.Enclose(t.Where)
	}
	return text
}

// DescribeDifference completes a sentence about a schedule whose typed target has gained or lost some folded machines.
// It returns "" if there are none.
func DescribeDifference(gains, loses string) string {
	var parts []string
	if gains != "" {
		parts = append(parts, "lacks "+truncate.Marked(gains, 200))
	}
	if loses != "" {
		parts = append(parts, "is paused on "+truncate.Marked(loses, 200)+", which left its target")
	}
	return strings.Join(parts, " and ")
}
