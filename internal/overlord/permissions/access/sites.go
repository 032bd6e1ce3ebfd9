package access

import (
	"context"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
)

const maxSitePaths = 200 // maxSitePaths limits the bytes of the sub-overlords in one notice.

// ReportPolicyState tells the parent how this overlord treats operators who connect to it.
func (ac *Control) ReportPolicyState() session.PolicyState {
	switch {
	case ac.checkLimitsAbove() != nil:
		return session.PolicyClosed
	case ac.Policy() == nil:
		return session.PolicyOpen
	}
	return session.PolicyOwn
}

// ListSiteNotices names the sub-overlords that lack a policy like this overlord's. states has the answers of those
// that answered, by path.
func (ac *Control) ListSiteNotices(ctx context.Context, states map[string]session.PolicyState) (out []*apipb.Notice) {
	if ac.Policy() == nil || !caller.ViewOf(ctx).HasAll(policy.Facts) {
		return nil
	}

	paths := make(map[session.PolicyState][]string)
	for path, state := range states {
		paths[state] = append(paths[state], path)
	}
	add := func(state session.PolicyState, level, text string) {
		if len(paths[state]) > 0 {
			sites := truncate.Marked(strings.Join(nameset.Sort(paths[state]), ", "), maxSitePaths)
			out = append(out, &apipb.Notice{Subject: "policy", Level: level, Text: sites + ": " + text})
		}
	}

	add(session.PolicyOpen, apipb.NoticeWarning,
		"no policy, so every operator who connects there may do everything; copy the policy there, with a line for root")
	add(session.PolicyClosed, apipb.NoticeAdvice,
		"no policy, so nobody can send orders there while the link is down; copy the policy there, with a line for root")
	return out
}
