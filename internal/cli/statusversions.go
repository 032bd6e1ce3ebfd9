package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/truncate"
	"dominion/target"
)

const (
	maxVersionRows  = 10
	maxVersionNames = 60 // bytes of folded names in a row
)

// versionDoc is the JSON form of the machines that run one version.
type versionDoc struct {
	Version string `json:"version"`
	Count   int    `json:"count"`
	Names   string `json:"names"` // folded
}

// agentVersions returns the versions of the agents, the most common first. It returns none to an operator
// who may not list the machines.
func agentVersions(ctx context.Context, conn *client.Conn) (out []versionDoc) {
	resp, err := conn.Fleet.Minions(ctx, connect.NewRequest(&apipb.MinionsRequest{}))
	if err != nil {
		return nil
	}
	names := make(map[string][]string)
	for _, m := range resp.Msg.GetMinions() {
		if v := m.GetAgentVersion(); v != "" { // it has never connected otherwise
			names[v] = append(names[v], m.GetName())
		}
	}
	for version, list := range names {
		out = append(out, versionDoc{version, len(list), target.Fold(list)})
	}
	slices.SortFunc(out, func(x, y versionDoc) int { return cmp.Or(y.Count-x.Count, cmp.Compare(x.Version, y.Version)) })
	return out
}

func versionRows(versions []versionDoc) (t Table) {
	for i, v := range versions {
		if i == maxVersionRows {
			return append(t, []string{"agents", fmt.Sprintf("%d more versions; see: dominion minions", len(versions)-i)})
		}
		t = append(t, []string{"agents", fmt.Sprintf("%s on %d: %s", v.Version, v.Count, truncate.Marked(v.Names, maxVersionNames))})
	}
	return t
}
