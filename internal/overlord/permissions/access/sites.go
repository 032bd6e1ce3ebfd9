package access

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
)

const maxSitePaths = 200 // maxSitePaths limits the bytes of the sub-overlords in one notice.

// ListHosts returns the sub-overlords at every level.
func (ac *Control) ListHosts() nameset.Set { return ac.Directory.Last().Hosts.With(ac.Fleet.Subs()...) }

// ReportPolicyState tells the parent how this overlord treats operators who connect to it.
func (ac *Control) ReportPolicyState() session.PolicyState {
	switch {
	case ac.Directory.Last().Copy != nil || ac.Standing().LacksCopy:
		return session.PolicyCopied
	case ac.checkLimitsAbove() != nil:
		return session.PolicyClosed
	case ac.Policy() == nil:
		return session.PolicyOpen
	}
	return session.PolicyOwn
}

// ListSiteNotices names the sub-overlords that do not enforce this overlord's restrictions. states has the answers of
// those that answered, by path.
func (ac *Control) ListSiteNotices(ctx context.Context, states map[string]session.PolicyState) []*apipb.Notice {
	var paths []string
	for path, state := range states {
		if state == session.PolicyOwn || state == session.PolicyOpen {
			paths = append(paths, path)
		}
	}
	if len(paths) == 0 || !caller.ViewOf(ctx).HasAll(policy.Facts) {
		return nil
	}

	text := truncate.Marked(strings.Join(nameset.Sort(paths), ", "), maxSitePaths) + ": the policy, labels and " +
		"maintenances of this overlord do not apply to operators who connect there; upgrade those sub-overlords"
	return []*apipb.Notice{{Subject: "policy", Level: apipb.NoticeAdvice, Text: text}}
}

// losers has those who have lost rights with a site's first copy.
type losers struct {
	policies string // policies identifies the policies by which that was found.
	names    []string
}

// findLosers compares a site's rights with those before its first copy, until nobody loses or its policy is edited.
func (ac *Control) findLosers(ctx context.Context) error {
	earlier, own, p := ac.Standing().Earlier, ac.OwnPolicy(), ac.Policy()
	if earlier == "" {
		return nil
	}

	found := &losers{policies: fmt.Sprintf("%x", sha256.Sum256(bytes.Join(p.ListTexts(), nil)))}
	if ac.above.losers.Load().policies == found.policies {
		return nil
	}
	if own.Digest() == earlier {
		var methods []string
		for _, s := range ac.methods.Schemas() {
			methods = append(methods, s.Name)
		}
		for _, a := range policy.Actions() {
			methods = append(methods, a.Name)
		}
		all := p.ListLosers(own, methods, ac.Directory.Last().Names.List())
		found.names = nameset.Subtract(all, []string{caller.Root}) // That line is for the orders of the parent.
	}
	ac.above.losers.Store(found)
	if len(found.names) > 0 {
		return nil
	}
	return ac.ChangeStanding(ctx, func(s *Standing) { s.Earlier = "" })
}

// listNoticesAbove says which policies from above are in force at a site, and whom they shut out.
func (ac *Control) listNoticesAbove() (out []*apipb.Notice) {
	add := func(level, text string) {
		out = append(out, &apipb.Notice{Subject: "policy", Level: level, Text: text})
	}
	if err := ac.checkLimitsAbove(); err != nil {
		add(apipb.NoticeInfo, strings.TrimSuffix(call.DetailOf(err), "; see there: dominion status"))
	}
	for _, owner := range ac.Directory.Last().Copy.ListPolicyOwners() {
		add(apipb.NoticeInfo, "that of overlord/"+owner+" applies to operators who connect here")
	}
	if names := ac.above.losers.Load().names; len(names) > 0 {
		text := fmt.Sprintf("the policies above now deny rights that this site's own policy gives to %.300s; to keep "+
			"them, add lines with at: %s to the top's policy; otherwise edit the site's policy",
			strings.Join(names, ", "), ac.Config.Name)
		out = append(out, &apipb.Notice{Subject: "rights", Level: apipb.NoticeWarning, Text: text})
	}
	return out
}
