package policyapi

import (
	"cmp"
	"context"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/policy"
)

// maxDraftWork limits the lines of a draft times the machines of a question.
const maxDraftWork = 10_000_000

// PolicyPreview tries calls against a draft of the policy.
type PolicyPreview struct {
	api  API
	turn chan struct{} // turn has one place, since a draft may have thousands of conditions to compile.
}

// NewPolicyPreview returns a PolicyPreview.
func NewPolicyPreview(a API) *PolicyPreview {
	return &PolicyPreview{api: a, turn: make(chan struct{}, 1)}
}

// PreviewPolicy implements PreviewServiceHandler.
func (p *PolicyPreview) PreviewPolicy(
	ctx context.Context, r *apipb.PreviewPolicyRequest,
) (*apipb.CheckPolicyResponse, error) {
	if _, err := p.api.Access.Admit(ctx, policy.ShowPolicy, "draft"); err != nil {
		return nil, err
	}
	if !caller.ViewOf(ctx).HasAll(policy.Facts) { // A draft can ask for any machine's groups and labels.
		return nil, caller.ErrUnreadable(ctx, policy.Facts, "all machines")
	}

	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	draft, err := policy.Parse(r.Draft)
	if err == nil {
		err = cmp.Or(draft.Misread(), minion.CheckPolicyArguments(draft))
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "the draft: %v", err)
	}
	draft = p.api.Access.BindPolicy(draft)

	out, err := p.api.checkCall(ctx, cmp.Or(r.Check, new(apipb.CheckPolicyRequest)), draft)
	if err != nil {
		return nil, err
	}
	out.Notes = append(out.Notes, p.api.Access.ListWarnings(draft)...)
	return out, nil
}

// checkDraftWork refuses a question that would keep a core busy for long. draft may be nil.
func checkDraftWork(draft *policy.Policy, machines int) error {
	if draft != nil && draft.Lines()*machines > maxDraftWork {
		return call.Errorf(call.TooMany,
			"a draft policy of %d lines can be tested on at most %d machines; use a smaller target",
			draft.Lines(), maxDraftWork/draft.Lines())
	}
	return nil
}
