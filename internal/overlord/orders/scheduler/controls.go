package scheduler

import (
	"bytes"
	"time"

	"dominion/internal/work/schedules"
)

// controls is what operators have decided about a schedule beside its signature. It is stored with the state.
type controls struct {
	// Pause outlasts a revocation, a restore and the end, so that no new signature resumes the schedule.
	Pause    *pause `json:"pause,omitempty"`
	Redacted bool   `json:"redacted,omitempty"`
}

type pause struct {
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Reason string    `json:"reason,omitempty"`
}

// redactedText replaces a text that may quote an argument.
const redactedText = "(removed by audit redact)"

// redactRun removes what may quote the arguments of a redacted schedule.
func (c *controls) redactRun(r *schedules.Run) {
	if !c.Redacted {
		return
	}

	r.DropOutput()
	if r.Detail != "" && r.Detail != schedules.InMaintenance && !isMissed(*r) {
		r.Detail = redactedText
	}
}

// inheritControls keeps a new version paused, and keeps the same steps redacted.
func (e *entry) inheritControls(old *entry) {
	e.Pause = old.Pause
	if e.Pause != nil {
		e.moveTo(paused)
	}
	if old.Redacted && bytes.Equal(old.signed.Args, e.signed.Args) {
		e.redactLines()
	}
}
