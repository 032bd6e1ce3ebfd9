package readrights

import (
	"dominion/api/apipb"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/trust/policy"
	"dominion/target"
)

const withheld = "there is a problem; to see it, you need the right read: facts on all machines"

// NarrowStatus returns the status for a limited view. It copies field by field, so that a new field shows nothing.
func NarrowStatus(co *core.Core, v *policy.View, all *apipb.StatusResponse) *apipb.StatusResponse {
	out := &apipb.StatusResponse{
		Name: all.Name, Version: all.Version, StartedAtMs: all.StartedAtMs, TimeMs: all.TimeMs, LogId: all.LogId,
		LogSize: all.LogSize, RevocationNumber: all.RevocationNumber, RootKeyHere: all.RootKeyHere, Pin: all.Pin,
		Parent: all.Parent, RootHost: all.RootHost, Delegate: all.Delegate, Level: all.Level,
		Notices: []*apipb.Notice{{
			Subject: "policy", Level: apipb.NoticeInfo, Text: "you can see only part of the fleet; see: dominion " +
				"whoami",
		}},
	}
	if all.AuditProblem != "" {
		out.AuditProblem = withheld
	}
	if all.StoreProblem != "" {
		out.StoreProblem = withheld
	}
	for _, n := range all.Notices {
		if n.Level == apipb.NoticeFailure {
			out.Notices = append(out.Notices, &apipb.Notice{Subject: n.Subject, Level: n.Level, Text: withheld})
		}
	}
	var away []string
	for _, name := range v.Select(policy.Names, co.Fleet.Names()) {
		if out.Minions++; co.Fleet.Session(name) != nil {
			out.Connected++
		} else if co.Storage.Maintenance().DescribeOne(name) == nil && !co.IsEphemeral(name) {
			away = append(away, name)
		}
	}
	out.Away, out.AwayNames = uint64(len(away)), target.Fold(away[:min(len(away), 10)])
	out.RefusingNames, out.Refusing = v.SelectFolded(policy.Names, all.RefusingNames)
	out.ClonedNames, _ = v.SelectFolded(policy.Names, all.ClonedNames)
	return out
}
