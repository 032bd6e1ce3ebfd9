package judge

import (
	"time"

	"dominion/internal/policy"
	"dominion/internal/roster"
)

// Pending is work that has yet to run, as a draft of the roster would meet it.
type Pending struct {
	Work     *Work // Only Kind, Operator, Claim, Rights and Count are read.
	Name     string
	Machines []string  // Machines is sorted, and has those on which the work is still to run.
	At       time.Time // At is the time of its next start, or zero for now.
	// Later has some of the further starts of a schedule.
	Later    []time.Time
	IsHidden bool // IsHidden reports whether the caller may not read the work.
}

// TryRoster returns what a roster would say of pending work.
func (j *Judge) TryRoster(r *roster.Roster, p Pending) *roster.Verdict {
	w := p.Work
	req := policy.Request{Calls: w.Rights, Count: w.Count, At: time.Now(), Timeless: w.Kind == Rule}
	if p.At.After(req.At) {
		req.At = p.At
	}
	work := roster.Work{Request: req, Machines: p.Machines, Schemas: j.access.Versions}
	if w.Claim != (roster.Claim{}) {
		return r.Judge(w.Claim, work)
	}

	// Unsigned work runs only on machines without the roster. Its operator's need of an approval stops it even there.
	switch w.Kind {
	case Rule:
		return new(roster.Verdict)
	case Schedule:
		work.Machines = r.ListGuarded(roster.Schedule, w.Operator, work)
	default:
		work.Machines = r.ListGuarded(roster.Order, w.Operator, work)
	}
	return r.Judge(w.Claim, work)
}
