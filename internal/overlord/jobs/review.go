package jobs

import (
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/overlord/access"
	"dominion/internal/overlord/caller"
	"dominion/internal/policy"
	"dominion/internal/stream"
)

// An order can wait for days. So the overlord checks revocation and policy again before each send, and for
// all open jobs when the revocation list, the policy or a group changes.

// verdict caches the machines that a job is denied under one policy and one version of the groups.
type verdict struct {
	policy *policy.Policy
	groups uint64   // their version
	denied []string // sorted
}

// forbidden returns the machines, sorted, on which the order may no longer start, and the reason.
func (r *Running) forbidden() ([]string, *call.Error) {
	p := r.Run.Plan
	if r.Signer != nil {
		if reason, revoked := r.jm.access.IsRevoked(r.Signer); revoked {
			return p.Machines(), access.ErrRevoked(p.Operator, reason)
		}
	}
	now, groups := r.jm.access.Policy(), r.jm.Storage.Groups.Version()
	if now == nil || p.Operator == caller.Root && !p.Part {
		return nil, nil
	}
	v := r.verdict.Load()
	if v == nil || v.policy != now || v.groups != groups {
		v = &verdict{now, groups, now.AllowAll(p.Operator, p.Order.Method, p.Machines())}
		r.verdict.Store(v)
	}
	if len(v.denied) == 0 {
		return nil, nil
	}
	return v.denied, call.Errorf(call.Denied, "the policy no longer lets operator %q call %s on this machine", p.Operator, p.Order.Method)
}

// mayStart returns an error if a machine's call is forbidden.
func (r *Running) mayStart(machine string) error {
	denied, why := r.forbidden()
	if _, is := slices.BinarySearch(denied, machine); is {
		return why
	}
	return nil
}

// review ends the waiting calls that are no longer allowed. It cancels the whole job if such a call waits
// behind a sub-overlord, which takes an order for all its machines or none, or if a forbidden machine
// already holds a timed order. It also cancels a terminal or tunnel.
func (r *Running) review() {
	denied, why := r.forbidden()
	if len(denied) == 0 {
		return
	}
	p := r.Run.Plan
	carried := r.Run.Refuse(denied, why.Code, why.Detail) && (p.Wait || p.Rollout != nil)
	delivered := p.Order.Early(time.Now()) && slices.ContainsFunc(denied, r.Run.Awaits)
	if (carried || delivered || stream.Opens(p.Order.Method)) && !r.Run.Cancelled() {
		r.jm.Log.Warn("job cancelled", "job", p.ID.String(), "why", why.Detail)
		r.jm.Withdraw(r, r.jm.Config.Name)
	}
}

// Review checks every open job against the current revocation list, policy and groups.
func (jm *Manager) Review() {
	for _, r := range jm.Table.All() {
		r.review()
	}
}
