package access

import (
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/nameset"
)

// ListHosts returns the sub-overlords at every level.
func (ac *Control) ListHosts() nameset.Set { return ac.Directory.Last().Hosts.With(ac.Fleet.Subs()...) }

// listNoticesAbove says which policies from above are in force at a site, or why it serves no operator.
func (ac *Control) listNoticesAbove() (out []*apipb.Notice) {
	add := func(level, text string) {
		out = append(out, &apipb.Notice{Subject: "policy", Level: level, Text: text})
	}
	err := ac.checkCopy()
	if ac.Standing().HasUnsupportedAbove {
		add(apipb.NoticeWarning, call.DetailOf(err))
		return out
	}

	if err != nil {
		add(apipb.NoticeInfo, strings.TrimSuffix(call.DetailOf(err), "; see there: dominion status"))
	}
	for _, owner := range ac.Directory.Last().Copy.ListPolicyOwners() {
		add(apipb.NoticeInfo, "that of overlord/"+owner+" applies to operators who connect here")
	}
	return out
}
