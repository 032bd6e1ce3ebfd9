package fleet

import (
	"context"
	"path"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/text/input"
	"dominion/target"
)

// confirmation is the JSON output of machines confirm.
type confirmation struct {
	Name    string `json:"name"`
	Site    string `json:"site"`
	Changed bool   `json:"changed"`
}

func (a *app) minionsConfirmCmd() *cobra.Command {
	var site string
	cmd := &cobra.Command{
		Use:   "confirm NAME --site SITE",
		Short: "Give a disputed name to the machine at one site",
		Long: `Confirm decides which machine has a name that machines at different sites claim,
or that a removed machine had. The machine at SITE gets the labels, groups,
rights and schedules that the name has at this overlord. Any other machine of
that name is excluded. If the machine is also enrolled at another overlord, with
the same key, SITE becomes a second route to it.

Check the machine first: dominion machines shows its site and its key. You need
the right map.build.`,
		Example: `  # db1 was removed at dc1, and its replacement has enrolled at dc2
  dominion machines confirm db1 --site dc2`,
		Args:              cli.Args(1, 1, "a machine's name"),
		ValidArgsFunction: a.completeUnconfirmed,
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		name, err := input.Name(words[0])
		if err != nil {
			return cli.Usagef("%v", err)
		}
		if site == "" {
			return cli.Usagef("--site is required; to see where %s is enrolled, run: dominion machines %[1]s", name)
		}

		resp, err := conn.Maps.ConfirmName(ctx, &apipb.ConfirmNameRequest{Name: name, Site: site})
		if err != nil {
			return err
		}
		line := "confirmed " + name + " at " + site
		if !resp.GetChanged() {
			line = "nothing changed: " + name + " at " + site + " already has its name"
		}
		doc := confirmation{Name: name, Site: site, Changed: resp.GetChanged()}
		return a.ShowOutcome(cmd, admin.Outcome{Lines: []string{line}, Document: doc}, nil)
	})
	cmd.Flags().StringVar(&site, "site", "", "the sub-overlord `SITE` at which the machine is enrolled")
	a.CompleteFlag(cmd, "site", listSites)
	return cmd
}

// completeUnconfirmed completes the first argument to the names that may need a confirmation.
func (a *app) completeUnconfirmed(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		summary, err := conn.Tree.Summary(ctx, &apipb.TreeSummaryRequest{})
		if err != nil {
			return nil, err
		}
		return target.Unfold(summary.GetUnconfirmed())
	})
}

// listSites returns the names of the sub-overlords at every level.
func listSites(ctx context.Context, conn *client.Conn) (names []string, _ error) {
	summary, err := conn.Tree.Summary(ctx, &apipb.TreeSummaryRequest{})
	for _, o := range summary.GetOverlords() {
		names = append(names, path.Base(o.GetPath()))
	}
	return names, err
}
