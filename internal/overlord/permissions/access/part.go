package access

import (
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds the upkeep of policy and revocations to the daemon.
func (ac *Control) Part() core.Part {
	return ac.limits.sender.AddTo(core.Part{
		Run:     ac.RelistUnlisted,
		Notices: func() []*apipb.Notice { return slices.Concat(ac.PolicyNotices(), ac.LimitNotices()) },
		Tasks: []core.Task{
			core.Every(time.Second, "record the policy in the store", ac.SavePolicy),
		},
		FromParent: []session.Route{core.ReceiveFromParent(session.MethodLimits, ac.InheritLimits)},
	})
}
