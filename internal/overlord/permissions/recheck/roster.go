package recheck

import (
	"slices"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// rosterVerdict caches what one version of the roster says of some work.
type rosterVerdict struct {
	version *roster.Version
	second  int64 // If the verdict depends on the time, it is for this Unix time.
	*roster.Verdict
	guarded []string // The work needs an approval on these sorted machines.
}

// AskRoster returns what the roster says of some work. Machines with a roster decide for themselves. So work
// without a personal signature may go to the others, unless its operator would need an approval there.
func (j Moment) AskRoster(w *Work) *roster.Verdict {
	if found := j.findRosterVerdict(w); found != nil {
		return found.Verdict
	}
	return new(roster.Verdict)
}

func (j Moment) findRosterVerdict(w *Work) *rosterVerdict {
	v := j.Roster
	if v == nil || w.Kind == Rule {
		return nil
	}
	kind, req := roster.Order, policy.Request{Calls: w.Rights, Count: w.countOnMachine(), At: j.Time}
	if w.Starts.After(req.At) {
		req.At = w.Starts
	}
	known := w.rostered.Load()
	if known != nil && known.version == v && (!dependsOnTime(v, w) || known.second == req.At.Unix()) {
		return known
	}
	if w.Kind == Schedule {
		kind, req.Timeless = roster.Schedule, true
	}
	work := roster.Work{Request: req, Machines: w.Machines, Schemas: j.access.Versions}
	found := &rosterVerdict{version: v, second: req.At.Unix(), guarded: v.ListGuarded(kind, w.Operator, work)}
	if w.Claim == (roster.Claim{}) {
		work.Machines = found.guarded
	}
	found.Verdict = v.Judge(w.Claim, work)
	w.rostered.Store(found)
	return found
}

// countOnMachine returns the count that a machine gives to a condition. A signed schedule has none.
func (w *Work) countOnMachine() int {
	if w.Kind == Schedule {
		return 0
	}
	return w.Count
}

// dependsOnTime leaves out rules, which a window does not end, and schedules, whose machines check each run.
func dependsOnTime(v *roster.Version, w *Work) bool {
	return v != nil && v.Policy.ReadsTime() && w.Kind != Rule && w.Kind != Schedule
}

// hasRosterVerdictChanged reports whether the roster denies or guards other machines than at the last call.
func (j Moment) hasRosterVerdictChanged(w *Work) bool {
	if !dependsOnTime(j.Roster, w) {
		return false
	}
	found := j.findRosterVerdict(w)
	if found == nil {
		return false
	}
	old := w.reviewedRoster.Swap(found)
	if old == nil {
		return found.Denied != nil || found.guarded != nil
	}
	return !slices.Equal(old.Denied, found.Denied) || !slices.Equal(old.guarded, found.guarded)
}

func (j Moment) refuseByRoster(w *Work, machines []string) Refusal {
	found := j.findRosterVerdict(w)
	if found == nil {
		return Refusal{}
	}
	if e := w.Claim.Evidence; e != nil && e.Right != nil {
		if why, isOver := j.access.EndedRequests.Load(e.Right.ID()); isOver {
			guarded := filter(machines, func(m string) bool { return nameset.Contains(found.guarded, m) })
			return Refusal{Machines: guarded, Why: call.Errorf(call.Denied, "the temporary right %s is no longer "+
				"valid: %s", e.Right.ID(), why)}
		}
	}
	if denied := filter(machines, func(m string) bool { return nameset.Contains(found.Denied, m) }); denied != nil {
		return Refusal{Machines: denied, Why: &call.Error{Code: call.Denied, Detail: found.Why}}
	}
	return Refusal{}
}
