package overlord

import (
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/policy"
)

// An order can wait for days. So the overlord asks revocation and policy again before each send,
// and for all open jobs when one of them, or a group, changes.

// verdict is what one policy, with one state of the groups, says of a job.
type verdict struct {
	policy *policy.Policy
	groups *map[string][]string
	denied []string // sorted
}

// forbidden returns the machines, sorted, on which the order may not start any more, and why.
func (r *running) forbidden() ([]string, *call.Error) {
	p := r.run.Plan
	if r.signer != nil {
		if reason, revoked := r.o.isRevoked(r.signer); revoked {
			return p.Machines(), errRevoked(p.Operator, reason)
		}
	}
	now, groups := r.o.currentPolicy(), r.o.storage.groups.Load()
	if now == nil || p.Operator == localOperator && !p.Part {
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

// mayStart returns why a machine must not be sent its call now.
func (r *running) mayStart(machine string) error {
	denied, why := r.forbidden()
	if _, is := slices.BinarySearch(denied, machine); is {
		return why
	}
	return nil
}

// review ends the calls that wait and may not start any more. A sub-overlord takes an order for
// all of its machines or for none, so a job that waits behind one is cancelled.
// So is a timed order that machines have already.
func (r *running) review() {
	denied, why := r.forbidden()
	if len(denied) == 0 {
		return
	}
	p := r.run.Plan
	carried := r.run.Refuse(denied, why.Code, why.Detail) && (p.Wait || p.Rollout != nil)
	delivered := p.Order.Early(time.Now()) && slices.ContainsFunc(denied, r.run.Awaits)
	if (carried || delivered) && !r.run.Cancelled() {
		r.o.log.Warn("job cancelled", "job", p.ID.String(), "why", why.Detail)
		r.o.withdraw(r, r.o.cfg.Name)
	}
}

func (o *Overlord) reviewJobs() {
	for _, r := range o.jobs.all() {
		r.review()
	}
}
