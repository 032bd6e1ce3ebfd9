package sharedrules

import (
	"fmt"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// whyNot returns why a group's rules are not in force, or nil. Inherited rules answer to the parent's policy.
func (k *Keeper) whyNot(d groupRules, own bool) error {
	w := &recheck.Work{Kind: recheck.Rule, Operator: d.Signer.Identity.Name, Signer: d.Signer.Leaf}
	if own && w.Operator != caller.Root {
		w.Rights = policy.CallsOf(policy.RulesSet.Rights()...)
	}
	if d.revoked {
		return call.Errorf(call.Revoked, "%s was revoked", d.Signer.Identity)
	}
	if d.deleted {
		return errDeleted
	}
	if why := k.judge.Why(w, recheck.Anywhere); why != nil {
		return why
	}
	return nil
}

// Notices names the groups whose rules are not in force.
func (k *Keeper) Notices() (out []*apipb.Notice) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, group := range slices.Sorted(maps.Keys(k.own)) {
		d := k.own[group]
		err := k.whyNot(d, true)
		if r := k.access.Roster.Load(); err == nil && len(d.Rules) > 0 && r != nil && r.CheckAuthor(d.Claim) != nil {
			out = append(out, &apipb.Notice{Subject: roster.UnsignedSubject, Level: apipb.NoticeWarning, Text: fmt.Sprintf(
				"machines with the roster ignore the rules for %s; to keep them, a person in the roster runs: "+
					"dominion rule sign %s",
				group, shellword.Quote(group))})
		}
		if err == nil || len(d.Rules) == 0 {
			continue
		}
		why := d.Signer.Identity.String() + " was revoked"
		if d.deleted {
			why = errDeleted.Detail
		} else if call.CodeOf(err) == call.Denied {
			why = d.Signer.Identity.String() + " may no longer set rules"
		}
		text := fmt.Sprintf("the rules for %s are not in force, because %s; to keep them: dominion rule sign %s",
			group, why, shellword.Quote(group))
		out = append(out, &apipb.Notice{Subject: "rules", Level: apipb.NoticeWarning, Text: text})
	}
	return out
}
