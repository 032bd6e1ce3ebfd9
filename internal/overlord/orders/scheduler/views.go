package scheduler

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/policy"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
	"dominion/target"
)

// isVisible reports whether the caller may know of a schedule. Its signed document cannot be cut to a view, so she must
// be allowed to read the jobs of all machines that it names.
func (k *Keeper) isVisible(ctx context.Context, e *entry) bool {
	c, view := caller.From(ctx), caller.ViewOf(ctx)
	if view.HasAll(policy.Jobs) || c.Name == e.Operator() || k.Access.Allows(c, policy.Schedules.Name) {
		return true
	}
	typed := cmp.Or(e.Typed, schedules.Typed{Target: e.Target, Exclude: e.Exclude})
	expr, err := target.Parse(e.Target)
	if err != nil || typed.Exclude != "" || typed.Where != "" || strings.ContainsAny(typed.Target, "!&") {
		return false
	}
	found, _ := expr.Resolve(target.Env{Known: k.plan.Load().judged}) // A schedule names no groups.
	seen, hidden := view.Split(policy.Jobs, slices.Concat(found.Names, found.Unknown))
	return len(seen) > 0 && len(hidden) == 0
}

// addSteps adds the signed steps to the description of a schedule, unless they have another operator's secret.
func addSteps(ctx context.Context, out *apipb.Schedule, e *entry) {
	list, err := steps.Parse(e.signed.Args)
	hasSecretStep := err == nil && list.HasSecret()
	hasSecret := call.Private(e.signed.Salt) || hasSecretStep
	out.Withheld = hasSecret && !caller.From(ctx).MaySeeSecretsOf(e.Operator())
	if !out.Withheld {
		out.Document = []byte(encode(e.signed))
	}
}

// describeForCaller leaves out the hidden machines that a pattern has come to match.
func (k *Keeper) describeForCaller(ctx context.Context, p *plan, e *entry) *apipb.Schedule {
	out, view := k.describeEntry(p, e), caller.ViewOf(ctx)
	if view.HasAll(policy.Names) {
		return out
	}

	for _, machines := range []*string{
		&out.Machines, &out.MayRun, &out.PausedOn, &out.Gains, &out.Loses, &out.Undecided, &out.RenamedOut,
	} {
		*machines, _ = view.SelectFolded(policy.Names, *machines)
	}
	for _, byReason := range []map[string]string{out.Unable, out.Unprotected} {
		for why, machines := range byReason {
			byReason[why], _ = view.SelectFolded(policy.Names, machines)
		}
		maps.DeleteFunc(byReason, func(_, machines string) bool { return machines == "" })
	}
	if out.TargetProblem != "" && caller.From(ctx).Name != e.Operator() { // The text is for the signer's view.
		out.TargetProblem = "only the operator who signed the schedule can see why"
	}
	return out
}
