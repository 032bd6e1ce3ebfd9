package judge

import (
	"time"

	"dominion/call"
	"dominion/internal/policy"
	"dominion/internal/roster"
	"dominion/internal/session"
)

var errTooOld = call.Errorf(call.Denied, "the order needs an approval, and this machine's agent or its sub-overlord "+
	"is too old to check one; upgrade it, or name the machine under exempt in the roster")

// rosterVerdict caches what one version of the roster says of some work.
type rosterVerdict struct {
	version *roster.Version
	*roster.Verdict
	guarded []string // The work needs an approval on these sorted machines.
}

// AskRoster returns what the roster says of some work now. Machines with a roster decide for themselves. So work
// without a personal signature may go to the others, unless its operator would need an approval there.
func (j *Judge) AskRoster(w *Work) *roster.Verdict {
	if found := j.findRosterVerdict(w); found != nil {
		return found.Verdict
	}
	return new(roster.Verdict)
}

func (j *Judge) findRosterVerdict(w *Work) *rosterVerdict {
	v := j.access.Roster.Load()
	if v == nil || w.Kind == Rule {
		return nil
	}
	if known := w.rostered.Load(); known != nil && known.version == v {
		return known
	}
	kind, req := roster.Order, policy.Request{Calls: w.Rights, Count: w.Count, At: time.Now()}
	if w.Starts.After(req.At) {
		req.At = w.Starts
	}
	if w.Kind == Schedule {
		kind, req.Timeless = roster.Schedule, true
	}
	work := roster.Work{Request: req, Machines: w.Machines, Schemas: j.access.Versions}
	found := &rosterVerdict{version: v, guarded: v.ListGuarded(kind, w.Operator, work)}
	if w.Claim == (roster.Claim{}) {
		work.Machines = found.guarded
	}
	found.Verdict = v.Judge(w.Claim, work)
	w.rostered.Store(found)
	return found
}

func (j *Judge) refuseByRoster(w *Work, machines []string) Refusal {
	found := j.findRosterVerdict(w)
	if found == nil {
		return Refusal{}
	}
	if e := w.Claim.Evidence; e != nil && e.Right != nil {
		if why, isOver := j.access.EndedRequests.Load(e.Right.ID()); isOver {
			guarded := filter(machines, func(m string) bool { return contains(found.guarded, m) })
			return Refusal{Machines: guarded, Why: call.Errorf(call.Denied, "the right %s is over: %s", e.Right.ID(), why)}
		}
	}
	if denied := filter(machines, func(m string) bool { return contains(found.Denied, m) }); denied != nil {
		return Refusal{Machines: denied, Why: &call.Error{Code: call.Denied, Detail: found.Why}}
	}
	return Refusal{Why: errTooOld, Machines: filter(machines, func(m string) bool {
		if w.PeerOf == nil || !contains(found.guarded, m) || found.version.IsExempt(m) {
			return false
		}
		s := j.Fleet.Session(w.PeerOf(m))
		return s != nil && !s.PeerHas(session.FeatureRoster)
	})}
}
