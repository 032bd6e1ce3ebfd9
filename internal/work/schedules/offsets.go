package schedules

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // Small machines have no zone files.
)

const (
	maxOffsets       = 64           // Morocco, which has the most, changes its clocks four times a year.
	maxOffsetSeconds = 24 * 60 * 60 // No zone is further from UTC.
	offsetsLead      = 48 * time.Hour
)

// An Offset is the distance of a zone's clocks from UTC, from a time until the next Offset. The first of a list also
// holds before its time.
type Offset struct {
	From    time.Time `json:"from"`
	Seconds int       `json:"seconds"`
}

// ListOffsets returns the offsets of the zone by this computer's rules. They begin early enough to show whether the
// clocks repeat the first slot.
func (t Times) ListOffsets() ([]Offset, error) {
	zone, err := time.LoadLocation(t.Zone)
	if err != nil || strings.HasPrefix(strings.ToLower(t.Zone), "local") {
		return nil, fmt.Errorf("--zone %.60q: unknown time zone; use a name such as Europe/Berlin or UTC", t.Zone)
	}

	var offsets []Offset
	for at := t.From.Add(-offsetsLead); !at.After(t.Until); {
		_, seconds := at.In(zone).Zone()
		if len(offsets) == 0 || offsets[len(offsets)-1].Seconds != seconds {
			offsets = append(offsets, Offset{From: at.UTC(), Seconds: seconds})
		}

		_, end := at.In(zone).ZoneBounds()
		if end.IsZero() {
			break
		}
		if !end.After(at) { // Go ends a period one day early in a leap year.
			end = at.Add(time.Hour)
		}
		at = end
	}
	return offsets, nil
}

func checkOffsets(offsets []Offset) error {
	isTooFar := func(o Offset) bool { return o.Seconds > maxOffsetSeconds || o.Seconds < -maxOffsetSeconds }
	isOrdered := slices.IsSortedFunc(offsets, func(a, b Offset) int { return a.From.Compare(b.From) })
	if len(offsets) > maxOffsets || !isOrdered || slices.ContainsFunc(offsets, isTooFar) {
		return errors.New("the schedule has invalid offsets for its time zone")
	}
	return nil
}

// findPeriod returns the offset at a time, and when it begins and ends. A zero time means that it does not.
func findPeriod(offsets []Offset, at time.Time) (offset time.Duration, start, end time.Time) {
	i := 0
	for i+1 < len(offsets) && !offsets[i+1].From.After(at) {
		i++
	}
	if i > 0 {
		start = offsets[i].From
	}
	if i+1 < len(offsets) {
		end = offsets[i+1].From
	}
	return time.Duration(offsets[i].Seconds) * time.Second, start, end
}

// FindOtherRules returns the first time, from now on, at which this computer's rules for the zone differ from the
// signed ones. It is zero if they agree, or if this computer does not know the zone.
func (c *Calendar) FindOtherRules(now time.Time) time.Time {
	local, err := c.times.ListOffsets()
	if err != nil || len(local) == 0 {
		return time.Time{}
	}

	changes := []time.Time{now}
	for _, o := range slices.Concat(local, *c.offsets) {
		if o.From.After(now) {
			changes = append(changes, o.From)
		}
	}
	slices.SortFunc(changes, time.Time.Compare)

	for _, at := range changes {
		here, _, _ := findPeriod(local, at)
		signed, _, _ := findPeriod(*c.offsets, at)
		if here != signed && !at.After(c.times.Until) {
			return at
		}
	}
	return time.Time{}
}
