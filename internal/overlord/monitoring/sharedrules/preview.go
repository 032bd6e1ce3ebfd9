package sharedrules

import (
	"cmp"
	"context"
	"errors"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// RulePreview answers the previews of rules.
type RulePreview struct{ Keeper *Keeper }

// PreviewSetRules implements PreviewServiceHandler.
func (p RulePreview) PreviewSetRules(
	ctx context.Context, r *apipb.PreviewRulesRequest,
) (*apipb.PreviewRulesResponse, error) {
	k := p.Keeper
	c, err := k.access.Admit(ctx, policy.RulesSet, "")
	if err != nil {
		return nil, err
	}
	doc, err := rules.OpenDraft(r.Body, pki.Verified{Identity: c.Identity, Leaf: c.Cert})
	if err == nil {
		_, err = doc.Compile()
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if v := k.access.Roster.Load(); v != nil && !c.Local {
		doc.Claim = roster.AssumeSigned(v.Roster, roster.Rules, c.Name)
	}

	members, err := k.members(ctx, doc)
	if err != nil && !errors.Is(err, groupsource.ErrNoGroup) {
		return nil, err
	}
	loss := k.checkReplacement(ctx, doc, members) // It may wait for sub-overlords, so it comes before the lock.
	isRefused := k.isRefusedByAll(ctx, k.readStored(doc.Group).Opened)

	k.mu.Lock()
	defer k.mu.Unlock()
	if err := cmp.Or(k.checkPlaceLocked(doc, err == nil), loss); err != nil {
		return nil, err
	}
	return &apipb.PreviewRulesResponse{Stale: k.explainStale(k.own[doc.Group], isRefused)}, nil
}

func (k *Keeper) readStored(group string) groupRules {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.own[group]
}

// explainStale says why machines may not run a group's stored rules, or returns "".
func (k *Keeper) explainStale(d groupRules, isRefused bool) string {
	if len(d.Rules) == 0 {
		return ""
	}
	if err := k.whyNot(d, true); err != nil {
		return "not in force: " + call.DetailOf(err)
	}
	if isRefused {
		return "not in force: every machine's own policy refuses these rules"
	}
	// Machines may have kept a version from after the backup.
	if k.access.InForce().Restore.IsNewerThan(d.restore) {
		return "restored from a backup"
	}
	return ""
}
