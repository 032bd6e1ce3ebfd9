// Package maintenance defines the time in which a machine gets no order that changes it.
package maintenance

import (
	"errors"
	"fmt"
	"time"

	"dominion/internal/mask"
	"dominion/internal/stream"
	"dominion/internal/truncate"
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
}

// Begin returns a period that starts now.
func Begin(now time.Time, length time.Duration, by, reason string) (Period, error) {
	switch {
	case length < time.Second || length > Longest:
		return Period{}, errors.New("a maintenance lasts from 1s to 90d")
	case len(reason) > MaxReason:
		return Period{}, fmt.Errorf("the reason has %d bytes; at most %d are allowed", len(reason), MaxReason)
	}
	now = now.UTC().Truncate(time.Millisecond)
	return Period{now, now.Add(length).Truncate(time.Millisecond), by, truncate.Line(mask.Text(reason), MaxReason)}, nil
}

// String returns the words that follow "in maintenance".
func (p Period) String() string {
	text := fmt.Sprintf("until %s, by %s", p.Until.UTC().Format("2006-01-02 15:04:05 UTC"), p.By)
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
