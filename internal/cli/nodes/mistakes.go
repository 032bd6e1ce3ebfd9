package nodes

import (
	"context"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/text/nameset"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// checkTarget warns of likely mistakes in a target and its exclusion.
func checkTarget(ctx context.Context, conn *client.Conn, expr, exclude string) error {
	lookup := func(ctx context.Context, expr string) (found target.Result, _ error) {
		resp, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{Target: expr})
		if err != nil {
			return found, err
		}
		for _, n := range resp.GetNodes() {
			found.Names = append(found.Names, n.GetName())
		}
		if found.Unknown, err = target.Unfold(resp.GetUnknown()); err != nil {
			return found, err
		}

		// A site's machine is no typing error.
		share, err := admin.FindSiteShare(ctx, conn, &apipb.FindOwnersRequest{Target: expr, Nodes: true})
		for _, machines := range share.Owners {
			found.Names = append(found.Names, machines...)
			found.Unknown = nameset.Subtract(found.Unknown, machines)
		}
		found.Names = nameset.Sort(found.Names)
		return found, err
	}
	_, err := mistake.CheckTarget(ctx, expr, exclude, lookup)
	return err
}

// changeNodes is withOwnNodes for a command that changes nodes. The command needs withForce.
func (a *app) changeNodes(change nodeAction) func(*cobra.Command, []string) error {
	return a.withOwnNodes(func(ctx context.Context, conn *client.Conn, words []string) error {
		if err := checkTarget(ctx, conn, words[0], ""); err != nil {
			return err
		}
		if err := mistake.Refuse(ctx); err != nil {
			return err
		}
		return change(ctx, conn, words)
	})
}

func withForce(cmd *cobra.Command) *cobra.Command {
	cli.ForceFlag(cmd)
	return cmd
}
