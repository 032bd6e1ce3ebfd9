// Package probe describes what an overlord learns when it probes a machine: whether the machine answers and allows a
// new connection, and which of its units have failed or were restarted by systemd. It also judges a change by the
// reports before and after it.
package probe

import (
	"encoding/json"
	"slices"
	"time"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
)

// Outcome says how much a probe has learnt.
type Outcome string

// The outcomes. A machine reports only the last three.
const (
	Silent     Outcome = ""           // The machine, or a sub-overlord on its way, did not answer.
	Pinged     Outcome = "pinged"     // The machine answered, but did not report services, as without systemd.
	Unreadable Outcome = "unreadable" // The machine answered, but could not read its services.
	Checked    Outcome = "checked"    // The machine has reported its services.
)

// Limits of a report.
const (
	MaxServices = 100
	maxWhy      = 200      // bytes
	maxAnswer   = 64 << 10 // bytes
)

// Report is the result of probing one machine.
type Report struct {
	Outcome Outcome `json:"outcome"`
	// Why explains each outcome but Checked.
	Why string `json:"why,omitempty"`
	// Boot changes when the machine boots.
	Boot uint64 `json:"boot,omitempty"`
	// UpSeconds is the time since that boot, or zero if it is not known.
	UpSeconds uint32 `json:"up_s,omitempty"`
	// Services has those that have failed, and those that systemd has restarted.
	Services []Service `json:"services,omitempty"`
	// Units has the failed units of all other types.
	Units []Service `json:"units,omitempty"`
	// Blocked says why a new connection with the overlord has failed. It is empty if none has.
	Blocked string `json:"blocked,omitempty"`

	// SiteUptime is how long the machine's sub-overlord has been running. It is zero if that is not known.
	SiteUptime time.Duration `json:"-"`
}

// Service is a unit of systemd that is or was in trouble.
type Service struct {
	Name     string `json:"name"`
	IsFailed bool   `json:"failed,omitempty"`
	// Started changes with each start of a failed unit, unless a socket or path starts it. It is zero if the unit is
	// transient, or is started by a timer.
	Started uint64 `json:"started,omitempty"`
	// Restarts counts the automatic restarts since somebody started the service, with one that is due.
	Restarts uint32 `json:"restarts,omitempty"`
	// UpSeconds is the time since the last of those. It is zero while systemd is restarting the service.
	UpSeconds uint32 `json:"up_s,omitempty"`
}

// NewReport returns a report without services.
func NewReport(outcome Outcome, why string) Report {
	return Report{Outcome: outcome, Why: truncate.Line(why, maxWhy)}
}

// HasAnswered reports whether the machine is known to be alive.
func (r Report) HasAnswered() bool { return r.Outcome != Silent }

// IsFlawless reports whether no service of the machine is or was in trouble.
func (r Report) IsFlawless() bool { return r.Outcome == Checked && len(r.ListUnits()) == 0 }

// IsSettled reports whether it is of no use to probe the machine again.
func (r Report) IsSettled(before Report) bool {
	isNewlyUnreadable := r.Outcome == Unreadable && before.Outcome != Unreadable
	return r.HasAnswered() && r.Blocked == "" && !isNewlyUnreadable
}

// ListUnits returns the units of all types.
func (r Report) ListUnits() []Service { return slices.Concat(r.Services, r.Units) }

// Without returns the report without some units.
func (r Report) Without(isDropped func(Service) bool) Report {
	r.Services = slices.DeleteFunc(slices.Clone(r.Services), isDropped)
	r.Units = slices.DeleteFunc(slices.Clone(r.Units), isDropped)
	return r
}

// IsIncidental reports whether a unit's failure probably has nothing to do with a change just before it.
func (s Service) IsIncidental() bool { return s.IsFailed && s.Started == 0 }

var unitName = lazyregexp.New(`^[A-Za-z0-9:_.\\@-]{1,247}\.[a-z]{4,9}$`)

// Parse reads a machine's answer. One that is malformed or too large has the outcome Unreadable.
func Parse(answer []byte) Report {
	malformed := NewReport(Unreadable, "its response is malformed")
	var r Report
	if len(answer) > maxAnswer || json.Unmarshal(answer, &r) != nil {
		return malformed
	}
	blocked := truncate.Line(r.Blocked, maxWhy)
	if r.Outcome == Pinged || r.Outcome == Unreadable {
		return Report{Outcome: r.Outcome, Why: truncate.Line(r.Why, maxWhy), Blocked: blocked}
	}

	hasBadName := func(s Service) bool { return !unitName().MatchString(s.Name) }
	units := r.ListUnits()
	if r.Outcome != Checked || len(units) > MaxServices || slices.ContainsFunc(units, hasBadName) {
		return malformed
	}
	return Report{
		Outcome: Checked, Boot: r.Boot, UpSeconds: r.UpSeconds, Services: r.Services, Units: r.Units, Blocked: blocked,
	}
}
