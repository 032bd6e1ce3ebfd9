// Package maintenance defines the time in which a machine gets no order that changes it.
package maintenance

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/stream"
)

// The limits of a maintenance.
const (
	Longest   = 90 * 24 * time.Hour
	MaxReason = 256 // It counts bytes.
)

// Period is the maintenance of one machine.
type Period struct {
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
	By     string    `json:"by"`
	Reason string    `json:"reason"`
	// IsPlanned is true until the overlord has begun the period. A begun one stays in force if the clock is set back.
	IsPlanned bool `json:"planned,omitempty"`
	// Site names the overlord that has set the period, unless it is this one.
	Site string `json:"-"`
}

// Begin returns a period that starts now.
func Begin(now time.Time, length time.Duration, by, reason string) (Period, error) {
	switch {
	case length < time.Second || length > Longest:
		return Period{}, errors.New("the maintenance duration must be between 1s and 90d")
	case len(reason) > MaxReason:
		return Period{}, fmt.Errorf("the reason is too long: %d bytes (the limit is %d)", len(reason), MaxReason)
	}
	now = now.UTC().Truncate(time.Millisecond)
	reason = truncate.Line(mask.Text(reason), MaxReason)
	return Period{Since: now, Until: now.Add(length).Truncate(time.Millisecond), By: by, Reason: reason}, nil
}

// Plan returns a period that starts at a time, or now if that is zero.
func Plan(now, at time.Time, length time.Duration, by, reason string) (Period, error) {
	if at.IsZero() {
		return Begin(now, length, by, reason)
	}

	p, err := Begin(at, length, by, reason)
	switch {
	case err != nil:
		return Period{}, err
	case !p.Until.After(now) || p.Until.Sub(now) > Longest:
		return Period{}, errors.New("a planned maintenance must end within the next 90 days")
	}
	p.IsPlanned = true
	return p, nil
}

// Covers reports whether the period is in force at a time, which is now or later.
func (p Period) Covers(at time.Time) bool {
	return p.Until.After(at) && (!p.IsPlanned || !p.Since.After(at))
}

// String returns the words that follow "in maintenance".
func (p Period) String() string {
	const layout = "2006-01-02 15:04:05 UTC"
	text := fmt.Sprintf("until %s, by %s", p.Until.UTC().Format(layout), p.By)
	if p.IsPlanned {
		text = "from " + p.Since.UTC().Format(layout) + " " + text
	}
	if p.Reason != "" {
		text += " (" + p.Reason + ")"
	}
	return text
}

// Stops reports whether a maintenance keeps a method from a machine. reads tells that the method changes nothing.
// Whoever mends the machine needs checks, terminals and tunnels.
func Stops(method string, reads bool) bool {
	return !reads && method != "check.run" && !stream.Opens(method)
}

// RemovesAccess reports whether a call only takes somebody's access away. No machine may be left out of that.
func RemovesAccess(method string, args []byte) bool {
	if method != "user.remove" {
		return method == "user.lock" || method == "user.key_remove"
	}

	var fields struct {
		RemovesHome bool `json:"home"`
	}
	return json.Unmarshal(args, &fields) == nil && !fields.RemovesHome
}
