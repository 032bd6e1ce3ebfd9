package access

import (
	"slices"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/core"
)

// Part adds the upkeep of policy and revocations to the daemon.
func (ac *Control) Part() core.Part {
	return core.Part{
		Run:     ac.RelistUnlisted,
		Notices: func() []*apipb.Notice { return slices.Concat(ac.PolicyNotices(), ac.listNoticesAbove()) },
		Tasks:   []*core.Task{core.OnChange("record the policy in the store", ac.SavePolicy)},
	}
}
