package fleet

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/machine/label"
	"dominion/internal/work/mistake"
	"dominion/target"
)

func (a *app) labelCmd() *cobra.Command {
	cmd := cli.ParentCommand("label", "Tag machines with their rack, role or owner",
		`A label is a key and a value that you give a machine. The overlord stores the
labels, so you can label a machine that is offline, and a machine cannot change
its own labels. Refer to a label as labels.KEY in --where, in --order-by, and in
the --fields of "dominion machines".

A key consists of lower-case letters, digits and underscores. A machine can have
at most 64 labels. To change labels, you need the right groups.set.`,
		`  # Label nine machines
  dominion label set 'web[1-9]' rack=a3 env=prod
  # Choose machines by a label
  dominion ping '*' --where 'labels.env == "prod"'
  # Show labels as columns
  dominion machines --fields name,labels.rack,labels.env
  # Create a group from a label, to use it in the policy, rules and alerts
  dominion group set prod '*' --dynamic --where 'labels.env == "prod"'`,
		a.labelListCmd(), a.labelSetCmd(), a.labelRemoveCmd(), a.labelImportCmd())
	cmd.SuggestFor = []string{"tag", "tags"}
	return cmd
}

func (a *app) labelSetCmd() *cobra.Command {
	return a.withLabelChange(&cobra.Command{
		Use: "set TARGET KEY=VALUE...", Aliases: []string{"add"},
		Short: "Set labels on machines",
		Long: `Set adds labels to machines, or changes the values of existing labels. Other
labels are left unchanged. You can label a machine that has not enrolled yet, if
you specify its exact name.

` + cli.TargetHelp,
		Example: `  # Label nine machines
  dominion label set 'web[1-9]' rack=a3 env=prod
  # Label the machines that now have at least 64 GB
  dominion label set '*' --where 'facts.memory_gb >= 64' size=large`,
		Args: cli.Args(2, -1, "a target and KEY=VALUE"),
	}, func(c *apipb.LabelChange, words []string) (err error) {
		c.Set, err = label.Parse(words)
		return err
	})
}

func (a *app) labelRemoveCmd() *cobra.Command {
	return a.withLabelChange(&cobra.Command{
		Use: "remove TARGET KEY...", Aliases: []string{"unset"},
		Short: "Remove labels from machines",
		Long:  "Remove deletes the labels with these keys from the machines.\n\n" + cli.TargetHelp,
		Example: `  # Remove a label everywhere
  dominion label remove '*' rack`,
		Args: cli.Args(2, -1, "a target and a key"),
	}, func(c *apipb.LabelChange, words []string) (err error) {
		c.Remove = words
		for _, key := range words {
			err = cmp.Or(err, label.CheckKey(key))
		}
		return err
	})
}

// withLabelChange completes a command whose words are a target and a change, which read understands.
func (a *app) withLabelChange(cmd *cobra.Command, read func(*apipb.LabelChange, []string) error) *cobra.Command {
	var which jobview.Selection
	req := &apipb.SetLabelsRequest{Changes: []*apipb.LabelChange{{}}}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		if err := read(req.Changes[0], words[1:]); err != nil {
			return cli.Usagef("%v", err)
		}
		names, err := jobview.ResolveNames(ctx, a.App, cmd, conn, &which, words[0])
		if err == nil {
			err = mistake.Refuse(ctx)
		}
		if err != nil {
			return err
		}
		req.Changes[0].Machines = target.Fold(names)
		return which.Judge(a.changeLabels(ctx, conn, req, label.Table{}, which.Undecided))
	})
	cmd.ValidArgsFunction = a.completeLabel
	which.Register(cmd)
	cli.ForceFlag(cmd)
	cli.PreviewFlag(cmd, &req.DryRun)
	return cmd
}

// changeLabels sends a request and shows its outcome. source is the table that it was made of, if any.
func (a *app) changeLabels(
	ctx context.Context, conn *client.Conn, r *apipb.SetLabelsRequest, source label.Table, undecided []string,
) error {
	done, err := a.NewActor(conn).ChangeLabels(ctx, r)
	if err != nil {
		return err
	}
	switch {
	case a.Output == cli.OutText && len(done.Changed) == 0:
		return a.Text("%s\n", done.Line)
	case a.Output == cli.OutText:
		return a.ShowDifferences(done.Line, done.Differences)
	}

	doc := document.LabelsChanged{
		DryRun: r.DryRun, Changed: append([]string{}, done.Changed...),
		Unknown: append([]string{}, append(done.Unknown, source.Unknown...)...), Skipped: source.Skipped,
		Unreachable: undecided,
	}
	if done.Differences != nil {
		doc.Differences = document.DifferencesOf(done.Differences)
	}
	return a.Document(doc)
}

func (a *app) labelListCmd() *cobra.Command {
	var which jobview.Selection
	cmd := &cobra.Command{
		Use: "list [TARGET]", Aliases: []string{"show"},
		Short: "List the labels, each with its machines",
		Long: `List shows the labels that were set on this overlord, with one row for each key
and value. To get one row for each machine instead, run
"dominion machines --fields name,labels".

` + treeListHelp,
		Example: `  # List all labels
  dominion label list
  # Show those of one machine
  dominion label list web3`,
		Args: cli.Args(0, 1, "at most one target"), ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		var names []string
		if len(words) > 0 || which.Narrow(cmd) || which.Exclude != "" {
			var err error
			names, err = jobview.ResolveNames(ctx, a.App, cmd, conn, &which, append(words, "*")[0])
			if err != nil {
				return err
			}
		}
		scope, err := askListScope(ctx, cmd, conn)
		if err != nil {
			return err
		}
		docs, coverage, err := admin.ListLabels(ctx, conn, names, scope.isWhole)
		if err != nil {
			return err
		}

		defer a.tellCoverage(cmd, coverage)
		return which.Judge(a.showLabels(docs, scope))
	})
	which.Register(cmd)
	return cmd
}

func (a *app) showLabels(docs []document.Label, scope listScope) error {
	shorten := func(folded string) string {
		if a.OutTerm {
			return target.Readable(folded)
		}
		return folded
	}

	head := scope.addSiteCell([]string{"KEY", "VALUE", "COUNT", "MACHINES"}, "SITES")
	return cli.List(a.App, "labels", docs, head, func(l document.Label) []string {
		var sites []string
		for _, site := range slices.Sorted(maps.Keys(l.Sites)) {
			if machines := l.Sites[site]; machines != l.Machines {
				site += " (" + shorten(machines) + ")"
			}
			sites = append(sites, site)
		}
		row := []string{l.Key, l.Value, strconv.FormatUint(l.Count, 10), shorten(l.Machines)}
		return scope.addSiteCell(row, strings.Join(sites, ", "))
	})
}

// completeLabel completes the target, and then the labels that are in use.
func (a *app) completeLabel(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(words) == 0 {
		return a.CompleteTarget(cmd, nil, word)
	}
	return cli.WithPrefix(a.AskLabels(cmd, func(l document.Label) string {
		if cmd.Name() == "set" {
			return l.Key + "=" + l.Value
		}
		return l.Key
	}), "", word), cobra.ShellCompDirectiveNoFileComp
}
