package nodes

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/provision/vnfs"
	"dominion/internal/text/phrase"
	"dominion/target"
)

func (a *app) vnfsRemoveCmd() *cobra.Command {
	var f statedirFlag
	var force bool
	cmd := &cobra.Command{
		Use: "remove NAME…", Aliases: []string{"delete"}, Short: "Remove capsules",
		Long: `Remove deletes capsules and the links to their node scripts. It keeps and lists your
own scripts in nodescripts/STATE/vnfs/NAME/.

Remove refuses to delete a capsule that is assigned to nodes, because those
nodes could no longer boot. For this check it asks only the overlord that is
running on this host, so it does not notice nodes of sub-overlords that use the
capsule.`,
		Example: `  # Remove two capsules
  dominion vnfs remove debian12 debian12-test
  # Remove one that is still assigned to nodes
  dominion vnfs remove debian12 --force`,
		Args: cli.Args(1, 1000, "capsules"),
	}
	cmd.RunE = a.vnfsDo(&f, func(ctx context.Context, s *vnfs.Store, words []string) error {
		for _, name := range words { // remove nothing unless all exist
			if _, err := s.Get(name); err != nil {
				return err
			}
		}
		if !force {
			if err := checkUnused(ctx, a.App, s, words); err != nil {
				return fmt.Errorf("%w; nothing was removed; use --force to remove it anyway", err)
			}
		}
		for _, name := range words {
			stays, err := s.Delete(name)
			for _, file := range stays {
				a.Note("%s does not belong to the capsule, and is kept", file)
			}
			if err != nil {
				return err
			}
		}
		if a.Output != cli.OutText {
			return a.Document(map[string][]string{"deleted": words})
		}
		return nil
	})
	f.on(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "remove a capsule even if it is assigned to nodes")
	cmd.ValidArgsFunction = a.completeCapsules(&f, 0)
	return cmd
}

// checkUnused returns an error if nodes of this host's overlord are set to one of the capsules. It returns
// nil if no overlord runs, or if the overlord keeps its capsules elsewhere.
func checkUnused(ctx context.Context, a *cli.App, s *vnfs.Store, capsules []string) error {
	known := provisioning(ctx, a)
	if known == nil || !cli.SameFile(known.GetProvision().GetStatedir(), s.Dir()) {
		return nil
	}
	for _, name := range capsules {
		var users []string
		for _, n := range known.GetNodes() {
			if n.GetVnfs() == name {
				users = append(users, n.GetName())
			}
		}
		if len(users) > 0 {
			slices.Sort(users)
			return fmt.Errorf("capsule %q is assigned to %s: %s",
				name, phrase.Plural(len(users), "node"), target.Fold(users))
		}
	}
	return nil
}
