package nodes

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/input"
	"dominion/target"
)

// confirmEnrolled guards against making nodes of enrolled machines without a boot mode, since an installer would
// overwrite their disks. With mayAsk it asks on a terminal; otherwise it warns.
func confirmEnrolled(ctx context.Context, a *cli.App, conn *client.Conn, mayAsk bool, rows ...*apipb.NodeImport) error {
	var names, hit []string
	for _, row := range rows {
		if name, err := input.Name(row.GetName()); err == nil && row.GetBoot() == "" {
			names = append(names, name)
		}
	}
	const perTarget = 250 // So many names always fit into a target.
	for some := range slices.Chunk(names, perTarget) {
		enrolled, err := conn.Fleet.Resolve(ctx, &apipb.ResolveRequest{Target: target.Fold(some)})
		if err != nil {
			return err
		}
		if enrolled.GetCount() == 0 {
			continue
		}
		nodes, err := findNodes(ctx, conn, enrolled.GetNames(), "")
		if err != nil {
			return err
		}
		if nodes.GetUnknown() != "" {
			hit = append(hit, nodes.GetUnknown())
		}
	}
	if len(hit) == 0 {
		return nil
	}

	a.Note("warning: these machines are already enrolled, and will be provisioned at their next network boot: %s; "+
		"to prevent that, run: dominion node set '%[1]s' boot=local", strings.Join(hit, ","))
	if mayAsk && a.InTerm {
		return a.AskYes(ctx, "Provision at the next network boot?", "")
	}
	return nil
}
