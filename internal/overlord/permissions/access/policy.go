package access

import (
	"cmp"
	"context"
	"time"

	"dominion/call"
	"dominion/internal/modules/site"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store/auditindex"
	"dominion/internal/text/errkind"
	"dominion/internal/trust/policy"
	"dominion/module"
	"dominion/target"
)

// Admit returns the caller, and an error if the caller lacks a right that the administrative action needs.
func (ac *Control) Admit(ctx context.Context, action policy.Action, subject string) (caller.Caller, error) {
	c := caller.From(ctx)
	for _, right := range action.Rights() {
		if !ac.Allows(c, right) {
			return c, ac.Deny(ctx, right, subject)
		}
	}
	return c, nil
}

// Allows reports whether c has a right. Local root has them all, since it could edit the policy.
func (ac *Control) Allows(c caller.Caller, right string) bool {
	return c.Local || ac.Policy().Allow(c.Subject(), right, "")
}

// Deny records a missing right in the audit log and returns the error for the caller.
func (ac *Control) Deny(ctx context.Context, right, subject string) error {
	c := caller.From(ctx)
	ac.AuditDenied(ctx, c, right, subject, "policy")
	p, r := ac.Policy(), policy.Request{Who: c.Subject(), At: time.Now()}
	d := p.Decide(r, policy.Call{Method: right}, []string{policy.Anywhere})
	return call.Errorf(call.Denied, "operator %q may not call %s here%s", c.Name, right, p.Reason(r.Who, d))
}

// AdmitOn returns an error unless the caller may make all calls on all machines. It sets r.Who. subject names the work
// in the audit record of a denial.
func (ac *Control) AdmitOn(ctx context.Context, r policy.Request, machines []string, subject string) error {
	c, p := caller.From(ctx), ac.Policy()
	if r.Who = c.Subject(); c.Local {
		return nil
	}
	d := p.Check(r, machines)
	if len(d.Denied) == 0 {
		return nil
	}
	ac.AuditDenied(ctx, c, d.Method, subject, auditindex.DeniedOn(d.Denied))
	visible := target.Fold(p.ViewOf(r.Who).Select(policy.Names, d.Denied))
	where := cmp.Or(visible, "every machine of the target")
	err := call.Errorf(call.Denied, "operator %q may not call %s on %s%s", c.Name, d.Method, where, p.Reason(r.Who, d))
	return errkind.MarkAbout(err, errkind.DeniedOn, visible)
}

// AdmitResume refuses a caller whose changes need approvals. Otherwise it could undo the pause of a person who has had
// second thoughts, or confirm a stage that was to wait for one.
func (ac *Control) AdmitResume(ctx context.Context, action, subject string) error {
	c := caller.From(ctx)
	line := ac.Policy().FindApprovalsLine(c.Subject())
	if c.Local || line == 0 {
		return nil
	}
	ac.AuditDenied(ctx, c, action, subject, "policy")
	return call.Errorf(call.Denied, "operator %q may not resume anything, because policy line %d has roster: "+
		"approvals; ask a person to resume it", c.Name, line)
}

// OwnPolicy returns this overlord's own policy, or nil if there is none. It alone judges the orders of a parent.
func (ac *Control) OwnPolicy() *policy.Policy { return ac.policy.Load() }

// ListWarnings describes the methods and groups of a policy that neither this overlord nor its machines know. The
// policy is the one in force, or comes from BindPolicy.
func (ac *Control) ListWarnings(p *policy.Policy) []string {
	modulesDir := cmp.Or(ac.Config.ModulesDir, ac.Config.Root+site.DefaultDir)
	unknown := p.Unknown(ac.methods.Schemas(), site.Names(modulesDir))
	return append(unknown, p.UnknownGroups()...)
}

// Versions returns every version of a method.
func (ac *Control) Versions(method string) []module.Schema { return ac.methods.Versions(method) }
