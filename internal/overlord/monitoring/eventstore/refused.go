package eventstore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// The subjects of the notices that a reload leaves.
const (
	SubjectConfig = "config"
	SubjectAgent  = "agent" // The agent inside a sub-overlord has refused its policy.
)

// NoticesFromBelow names the machines and sub-overlords whose own policy or configuration is not in force. Each of
// them has an open event already, so these notices are only for status.
func (ek *Keeper) NoticesFromBelow(ctx context.Context) (out []*apipb.Notice) {
	for _, kind := range []struct {
		subject, format string
		events          []string
	}{
		{
			"policy", "the policy file of %s is not in force there",
			[]string{minion.EventPolicy, noticePrefix + "policy", noticePrefix + SubjectAgent},
		},
		{
			SubjectConfig, "the configuration file of %s is not fully in force there",
			[]string{minion.EventConfig, noticePrefix + SubjectConfig},
		},
		{"rights", "operators of %s have lost rights by the policies above", []string{noticePrefix + "rights"}},
		{SubjectConfig, "the agent of %s would not come back after a restart", []string{minion.EventStart}},
	} {
		var machines []string
		for _, name := range kind.events {
			open, err := ek.Storage.DB.MachinesWithEvent(ctx, name)
			if err != nil {
				ek.Log.Warn("cannot read the open events", "error", err)
			}
			// An agent on this host may have the overlord's name, but it raises no events of notices.
			machines = append(machines, slices.DeleteFunc(open, func(m string) bool {
				return m == ek.Config.Name && strings.HasPrefix(name, noticePrefix)
			})...)
		}
		if len(machines) > 0 {
			slices.Sort(machines)
			text := fmt.Sprintf(kind.format+"; see: dominion events",
				truncate.Marked(target.Fold(slices.Compact(machines)), 200))
			out = append(out, &apipb.Notice{Subject: kind.subject, Level: apipb.NoticeWarning, Text: text})
		}
	}
	return out
}
