package recheck

import (
	"iter"
	"slices"
	"time"

	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// Pending is work that has yet to run, as a draft of the roster would meet it.
type Pending struct {
	Work     *Work // Only Kind, Operator, Claim, Rights and Count are read.
	Name     string
	Machines []string  // Machines is sorted, and has those on which the work is still to run.
	At       time.Time // At is the time of its next start, or zero for now.
	// Later yields further starts of a schedule. It is nil for other work.
	Later    iter.Seq[time.Time]
	IsHidden bool // IsHidden reports whether the caller may not read the work.
}

// TryStarts calls visit for the next start of some work, and then for each later start at which a condition on the time
// has another outcome than in any earlier visit. try is TryRoster for that start. It stops when visit returns false.
func (j *Judge) TryStarts(p Pending, visit func(at time.Time, try func(*roster.Roster) *roster.Verdict) bool) {
	var seen []policy.Timing
	visitAt := func(at time.Time) bool {
		var timing policy.Timing
		p.At = at
		goesOn := visit(at, func(r *roster.Roster) *roster.Verdict {
			verdict := j.TryRoster(r, p)
			timing = append(timing, roster.TimingOf(verdict)...)
			return verdict
		})
		seen = append(seen, timing)
		return goesOn && timing != nil
	}

	if !visitAt(p.At) || p.Later == nil {
		return
	}
	for at := range p.Later {
		isSame := func(t policy.Timing) bool { return t.IsSameAt(at, time.Time{}) }
		if !slices.ContainsFunc(seen, isSame) && !visitAt(at) {
			return
		}
	}
}

// TryRoster returns what a roster would say of pending work.
func (j *Judge) TryRoster(r *roster.Roster, p Pending) *roster.Verdict {
	w := p.Work
	req := policy.Request{Calls: w.Rights, Count: w.countOnMachine(), At: time.Now(), Timeless: w.Kind == Rule}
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
