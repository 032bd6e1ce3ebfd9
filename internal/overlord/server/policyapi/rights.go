// Package policyapi shows operators the policy in force, and tries calls against it.
package policyapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/input"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/mapchoice"
	"dominion/target"
)

// API serves dominion.v1.AccessService. All fields are required.
type API struct {
	*core.Core
	Access  *access.Control
	Targets *targets.Resolver
	Routes  *routes.Router
}

// findSubject returns the operator whom a request is about, and the policy that holds for her.
func (a API) findSubject(
	ctx context.Context, name string, teams []string,
) (who policy.Subject, _ *policy.Policy, err error) {
	c := caller.From(ctx)
	if name = strings.TrimPrefix(strings.ToLower(name), "operator/"); (name == "" || name == c.Name) && teams == nil {
		if c.Local {
			return c.Subject(), nil, nil
		}
		return c.Subject(), a.Access.Policy(), nil
	}
	if _, err := a.Access.Admit(ctx, policy.ShowPolicy, name); err != nil {
		return who, nil, err
	}
	if who.Name, err = input.Name(name); err != nil {
		return who, nil, call.Errorf(call.Invalid, "operator: %v", err)
	}
	who, err = access.FindSubject(ctx, &a.Storage.DB.Reader, who.Name)
	if teams != nil {
		who.Teams = teams
	}
	return who, a.Access.Policy(), err
}

// ShowPolicy implements AccessServiceHandler.
func (a API) ShowPolicy(ctx context.Context, r *apipb.ShowPolicyRequest) (*apipb.ShowPolicyResponse, error) {
	who, p, err := a.findSubject(ctx, r.Operator, nil)
	if err != nil {
		return nil, err
	}
	out := &apipb.ShowPolicyResponse{
		Operator: who.Name, Teams: p.TeamsOf(who), Unlimited: p == nil, ReadsAll: p.ViewOf(who) == nil,
		All: r.All && a.Access.Allows(caller.From(ctx), policy.ShowPolicy.Name),
	}
	lines := p.ListLinesOf(who)
	if out.All {
		inForce := a.Access.OwnPolicy()
		lines = inForce.ListLines()
		out.Above = a.Directory.Last().Copy.ListPolicyOwners()
		out.Unlimited = inForce == nil && out.Above == nil
		out.Text = inForce.Text()
	}
	for _, l := range lines {
		out.Lines = append(out.Lines, &apipb.PolicyLine{Line: uint32(l.Line), Keys: l.Keys})
	}
	return out, nil
}

// CheckPolicy implements AccessServiceHandler.
func (a API) CheckPolicy(ctx context.Context, r *apipb.CheckPolicyRequest) (*apipb.CheckPolicyResponse, error) {
	out, err := a.checkCall(ctx, r, nil)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// checkCall asks a draft, or the policy in force if draft is nil.
func (a API) checkCall(
	ctx context.Context, m *apipb.CheckPolicyRequest, draft *policy.Policy,
) (*apipb.CheckPolicyResponse, error) {
	who, p, err := a.findSubject(ctx, m.Operator, m.Teams)
	if err != nil {
		return nil, err
	}
	if c := caller.From(ctx); draft != nil && (!c.Local || who.Name != c.Name) { // No policy limits root on this host.
		p = a.Access.AddPoliciesAbove(draft)
	}
	request, machines := policy.Request{Who: who, At: time.Now()}, []string{policy.Anywhere}
	if m.AtMs != 0 {
		request.At = time.UnixMilli(m.AtMs)
	}
	if !policy.IsAction(m.Method) || m.Method == policy.Maintenance.Name || m.Method == policy.CloseEvents.Name {
		if machines, err = a.resolve(ctx, m.Target); err != nil {
			return nil, err
		}
		request.Count = len(machines)
	}
	if err := checkDraftWork(draft, len(machines)); err != nil {
		return nil, err
	}
	if view := caller.ViewOf(ctx); p != nil && view != nil { // The answer must not tell the labels of a hidden machine.
		_, hidden := view.Split(policy.Names, machines)
		p = p.HideLabels(hidden)
	}
	if why := a.describeRevoked(ctx, who.Name); why != "" {
		denial := &apipb.PolicyVerdict{Machines: target.Fold(slices.DeleteFunc(machines, isAnywhere)), Reason: why}
		return &apipb.CheckPolicyResponse{Verdicts: []*apipb.PolicyVerdict{denial}}, nil
	}
	request.Calls = policy.ListCalls(m.Method, m.Args)
	a.Targets.Records.RefreshForRights(ctx, request, machines)
	asked := policy.Call{Method: m.Method, Args: m.Args}
	d := p.Decide(request, asked, machines)
	for _, implied := range policy.ListCalls(m.Method, m.Args)[1:] {
		if also := p.Decide(request, implied, machines); also.Denied != nil && d.Denied == nil {
			d = also
		}
	}
	out := &apipb.CheckPolicyResponse{Notes: a.listNotes(ctx, p, machines)}
	if p == nil && d.Denied == nil {
		out.Verdicts = append(out.Verdicts, &apipb.PolicyVerdict{
			Machines: target.Fold(machines), Allowed: true, Reason: "no policy restricts " + who.Name,
		})
	}
	lines := p.ListLinesOf(who)
	for _, g := range d.Allowed {
		l := lines[slices.IndexFunc(lines, func(l policy.Written) bool { return l.Line == g.Line })]
		out.Verdicts = append(out.Verdicts, &apipb.PolicyVerdict{
			Machines: target.Fold(g.Machines), Allowed: true, Line: uint32(g.Line),
			Reason: fmt.Sprintf("line %d: %s", g.Line, l),
		})
	}
	if d.Denied != nil {
		onlyBySites := p.ListAllowedOnlyBySites(request, asked, caller.ViewOf(ctx).Select(policy.Facts, d.Denied))
		out.Verdicts = append(out.Verdicts, describeDenials(p, who, d, onlyBySites, caller.ViewOf(ctx))...)
	}
	if machines[0] == policy.Anywhere {
		out.Verdicts[0].Machines = ""
	}
	return out, nil
}

func isAnywhere(machine string) bool { return machine == policy.Anywhere }

// describeRevoked returns "" unless an operator has lost her last login by a revocation. A name that never had a login
// is only a question about the policy.
func (a API) describeRevoked(ctx context.Context, name string) string {
	if name == caller.From(ctx).Name {
		return ""
	}
	certs, _ := a.Storage.DB.CertsOf(ctx, string(pki.Operator), name) // findSubject has just read them.
	isLive := func(c enrol.Cert) bool { return c.Live(time.Now()) }
	if len(certs) == 0 || certs[0].Revoked.IsZero() || slices.ContainsFunc(certs, isLive) {
		return ""
	}
	return "the login of " + name + " was revoked"
}

// describeDenials says for machines below sub-overlords which of the two evaluations of a line lacks them.
func describeDenials(
	p *policy.Policy, who policy.Subject, d policy.Decision, onlyBySites nameset.Set, view *policy.View,
) (verdicts []*apipb.PolicyVerdict) {
	add := func(machines nameset.Set, reason string) {
		visible := nameset.Of(view.AllowUnknown().Select(policy.Names, machines.List())...)
		visible = visible.Intersect(nameset.Of(d.Denied...))
		if visible.Len() > 0 {
			verdicts = append(verdicts, &apipb.PolicyVerdict{Machines: visible.String(), Reason: reason})
			d.Denied = nameset.Subtract(d.Denied, visible.List())
		}
	}
	add(d.Excluded, "a policy line allows it based on its own overlord's labels and groups, but those of another "+
		"overlord exclude the machine")
	add(d.Unknown, "a policy line allows it based on its own overlord's labels and groups, but those of another "+
		"overlord are unknown")
	add(d.Hosts, policy.HostRule)
	add(onlyBySites, "a policy line matches only through another overlord's labels or groups, which grant no rights; "+
		"set them on the overlord that has the policy")

	if len(d.Denied) > 0 {
		verdicts = append(verdicts, describeDenial(p, who, d))
	}
	return verdicts
}

func describeDenial(p *policy.Policy, who policy.Subject, d policy.Decision) *apipb.PolicyVerdict {
	out := &apipb.PolicyVerdict{Machines: target.Fold(d.Denied)}
	if len(d.Unmet) == 0 {
		out.Reason = fmt.Sprintf("no line gives %s the right %s%s", who.Name, d.Method, p.ExplainDenial(who, d))
		return out
	}
	var reasons []string
	for _, u := range d.Unmet {
		text := fmt.Sprintf("line %d allows it only when %s", u.Line, u.When)
		if u.Err != nil {
			text += fmt.Sprintf(", which cannot be evaluated: %.200v", u.Err)
		}
		reasons = append(reasons, text)
	}
	out.Line, out.Reason = uint32(d.Unmet[0].Line), strings.Join(reasons, "; ")
	return out
}

// resolve also returns unknown names, since a policy holds for machines that have yet to enrol.
func (a API) resolve(ctx context.Context, expr string) ([]string, error) {
	r := &apipb.ResolveRequest{Target: expr}
	found, err := a.Routes.ResolveByMap(mapchoice.With(ctx, mapchoice.Live), r)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, folded := range []string{found.Names, found.Unknown, found.Conflicts} {
		some, _ := target.Unfold(folded) // They were just folded.
		names = append(names, some...)
	}
	names = nameset.Sort(names)
	if len(names) == 0 {
		return nil, call.Errorf(call.NoMatch, "no machine matches %q", expr)
	}
	return names, nil
}

func (a API) listNotes(ctx context.Context, p *policy.Policy, machines []string) []string {
	var notes []string
	if a.Access.Roster.Load() != nil && machines[0] != policy.Anywhere {
		notes = append(notes, roster.NoteUnchecked)
	}
	if machines[0] == policy.Anywhere {
		return notes
	}

	visible := caller.ViewOf(ctx).Select(policy.Names, machines)
	cloned := slices.DeleteFunc(slices.Clone(visible), func(name string) bool { return a.Fleet.CloneText(name) == "" })
	if len(cloned) > 0 {
		notes = append(notes, target.Fold(cloned)+": a cloned machine gets no orders; see: dominion status")
	}
	isElsewhere := func(name string) bool {
		_, isHere := a.Fleet.State(name)
		return !isHere
	}
	if p != nil || len(a.Fleet.Subs()) > 0 && slices.ContainsFunc(machines, isElsewhere) {
		notes = append(notes, "a machine or a sub-overlord may have its own policy that denies more")
	}
	return notes
}

// Readmit implements AccessServiceHandler.
func (a API) Readmit(ctx context.Context, r *apipb.ReadmitRequest) (*apipb.ReadmitResponse, error) {
	c, err := a.Access.Admit(ctx, policy.Readmit, r.Operator)
	if err == nil {
		err = a.Registrar.Readmit(ctx, c.Actor(), strings.ToLower(r.Operator), r.Unbind)
	}
	if err != nil {
		return nil, err
	}
	return &apipb.ReadmitResponse{}, nil
}
