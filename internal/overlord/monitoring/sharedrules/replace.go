package sharedrules

import (
	"context"
	"slices"

	"dominion/internal/minion/rules"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/trust/policy"
)

// checkReplacement refuses rules that machines would ignore because of their roster, if they obey the group's present
// ones, which may be the parent's. members is sorted.
func (k *Keeper) checkReplacement(ctx context.Context, doc rules.Opened, members []string) error {
	v := k.access.Roster.Load()
	if v == nil || len(doc.Rules) == 0 {
		return nil
	}
	docs := k.inForce()
	at := slices.IndexFunc(docs, func(d rules.Opened) bool { return d.Group == doc.Group })
	if at < 0 || k.judge.AskAsMachine(v.Roster, workOf(doc), []string{policy.Anywhere}).Denied == nil {
		return nil
	}

	protected := k.AllParts.Roster().ListProtected(ctx)
	if doc.Group == rules.Everybody {
		members = protected // They include the machines of sub-overlords.
	}
	const fix = "this change must be made by a person in the roster who may call " + rules.Right + " there without " +
		"approval"
	return k.judge.CheckReplacement(ctx, recheck.Replacement{
		Old: workOf(docs[at]), New: workOf(doc), Machines: members,
		ListProtected: func(context.Context) []string { return protected },
	}, "the rules for "+doc.Group, fix)
}

// workOf returns rules as a roster sees them.
func workOf(d rules.Opened) *recheck.Work {
	return &recheck.Work{
		Kind: recheck.Rule, Operator: d.Signer.Identity.Name, Claim: d.Claim, Rights: policy.CallsOf(rules.Right),
	}
}
