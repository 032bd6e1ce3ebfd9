package fleet

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/text/shellword"
	"dominion/target"
)

func (a *app) groupCmd() *cobra.Command {
	return cli.ParentCommand("group", "Manage groups of machines",
		`A group is a named set of machines that the overlord keeps. In a target, @NAME
means the members of the group, and @NAME:PATTERN means the members whose names
match PATTERN.

Members can be machines, network-boot nodes, or names that have not enrolled
yet. A node also has a primary group, which selects its boot scripts; set that
with "dominion node set". Programs on the overlord's host can provide further
groups; see "dominion group list --help".`,
		`  # Create a group
  dominion group set web 'web[01-20]'
  # Add two machines
  dominion group add web web21,web22
  # Create a dynamic group, which also includes machines that enrol later
  dominion group set db 'db*' --dynamic
  # Use a group
  dominion ping @web`,
		a.groupListCmd(), a.groupShowCmd(),
		a.groupChangeCmd("set", "Create a group, or replace its members", apipb.SetGroupRequest_REPLACE),
		a.groupChangeCmd("add", "Add machines to a group", apipb.SetGroupRequest_ADD),
		a.groupChangeCmd("remove", "Remove machines from a group", apipb.SetGroupRequest_REMOVE),
		a.groupDeleteCmd())
}

func (a *app) groupListCmd() *cobra.Command {
	var sources bool
	cmd := &cobra.Command{
		Use: "list", Short: "List the groups",
		Long: `List shows the groups that the overlord keeps.

` + treeListHelp + `

With --sources it shows the group sources instead: the programs in
/etc/dominion/groups.d on the overlord's host, each with the groups that it
provides and any problem. In a target, write such a group as @SOURCE/GROUP.`,
		Example: `  # List the groups as JSON
  dominion group list -o json
  # List the groups that programs provide
  dominion group list --sources`,
		Args: cli.Args(0, 0, "nothing"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		if sources {
			return a.showSources(ctx, conn)
		}
		return a.showGroups(ctx, cmd, conn, "")
	})
	cmd.Flags().BoolVar(&sources, "sources", false, "list the programs that provide groups")
	cmd.Flags().Bool("delegate", false, groupsBelowUsage)
	cmd.MarkFlagsMutuallyExclusive("sources", "delegate")
	return cmd
}

func (a *app) showSources(ctx context.Context, conn *client.Conn) error {
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{Sources: true})
	if err != nil {
		return err
	}
	var docs []document.GroupSource
	for _, s := range resp.GetSources() {
		d := document.GroupSource{Name: s.GetName(), File: s.GetFile(), Groups: []string{}, Problem: s.GetProblem()}
		for _, g := range s.GetGroups() {
			d.Groups = append(d.Groups, s.GetName()+"/"+g)
		}
		docs = append(docs, d)
	}
	return cli.List(a.App, "sources", docs, []string{"SOURCE", "FILE", "GROUPS", "PROBLEM"}, func(d document.GroupSource) []string {
		return []string{d.Name, d.File, cli.ShortTarget(strings.Join(d.Groups, " ")), d.Problem}
	})
}

func (a *app) groupShowCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show NAME", Short: "Show one group",
		Long: "Show lists the members of one group.\n\n" + treeListHelp,
		Example: `  # Show a group
  dominion group show web
  # Show a group from a program
  dominion group show batch/idle`,
		Args: cli.Args(1, 1, "a group's name"), ValidArgsFunction: a.CompleteGroup,
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		return a.showGroups(ctx, cmd, conn, cli.GroupName(words[0]))
	})
	cmd.Flags().Bool("delegate", false, groupsBelowUsage)
	return cmd
}

const groupsBelowUsage = "also show the groups of sub-overlords (default: true if there are any)"

// showGroups shows one group, or all if name is empty. It fails if some members are undecided.
func (a *app) showGroups(ctx context.Context, cmd *cobra.Command, conn *client.Conn, name string) error {
	scope, err := askListScope(ctx, cmd, conn)
	if err != nil {
		return err
	}
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{Name: name, Delegate: scope.isWhole})
	if call.CodeOf(err) == call.NotFound && scope.hasSites && !scope.isWhole {
		a.Note("%s: left out the groups of sub-overlords; to see them, add --delegate", cmd.CommandPath())
	}
	if err != nil {
		return err
	}

	var docs []document.Group
	for _, g := range resp.GetGroups() {
		docs = append(docs, document.GroupOf(g))
	}
	if err := a.listGroups(docs, scope); err != nil {
		return err
	}

	a.tellCoverage(cmd, resp.GetCoverage())
	var incomplete error
	for _, g := range docs {
		if g.Undecided != "" {
			a.Note("%s: cannot determine whether @%s includes %s",
				cmd.CommandPath(), g.Name, target.Readable(g.Undecided))
			incomplete = cli.QuietExit(cli.ExitIncomplete)
		}
	}
	return incomplete
}

func (a *app) listGroups(docs []document.Group, scope listScope) error {
	head := scope.addSiteCell([]string{"NAME", "MACHINES", "MEMBERS", "LIVE"}, "SITES")
	return cli.List(a.App, "groups", docs, head, func(g document.Group) []string {
		if a.OutTerm {
			g.Members = target.Readable(g.Members)
		}
		sites := strings.Join(g.Sites, ", ")
		if sites != "" && !g.IsOnlyAtSites {
			sites = "also " + sites
		}
		live := strings.TrimSuffix(g.Live+" where "+g.Where, " where ")
		return scope.addSiteCell([]string{g.Name, strconv.FormatUint(g.Count, 10), g.Members, live}, sites)
	})
}

func (a *app) groupChangeCmd(use, short string, mode apipb.SetGroupRequest_Mode) *cobra.Command {
	req := &apipb.SetGroupRequest{Mode: mode}
	var isPreview bool
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use:     use + " NAME MEMBERS",
		Short:   short,
		Long:    short + ".\nMEMBERS consists of names, ranges and globs, such as web[01-20],db*.",
		Example: "  # " + short + "\n  dominion group " + use + " web 'web[01-20],web30'",
		Args:    checkGroupWords,

		ValidArgsFunction: a.CompleteGroup,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			req.Name, req.Members = cli.GroupName(words[0]), words[1]
			if mode == apipb.SetGroupRequest_REPLACE && cli.WantsNew(cmd) {
				if err := refuseExistingGroup(ctx, conn, req.Name); err != nil {
					return err
				}
			}

			_, statErr := os.Lstat(req.Members)
			setting := cli.Setting{Kind: "group", Name: strings.ToLower(req.Name)}
			if isPreview {
				answer, err := admin.PreviewGroup(ctx, conn, req, statErr == nil)
				return a.ShowPreview(setting, answer.GetPreview(), err)
			}

			done, err := admin.ChangeGroup(ctx, conn, req, statErr == nil)
			if err != nil {
				return err
			}
			if done.GetUnchanged() {
				a.NoteUnchanged(setting)
			}
			return a.listGroups([]document.Group{document.GroupOf(done.GetGroup())}, listScope{})
		}),
	}
	cli.PreviewFlag(cmd, &isPreview)
	if mode != apipb.SetGroupRequest_REMOVE {
		cli.ForceFlag(cmd)
	}
	if mode == apipb.SetGroupRequest_REPLACE {
		cmd.Aliases = []string{"create", "new"}
		cmd.Flags().BoolVar(&req.Live, "dynamic", false,
			"store MEMBERS as a pattern, so that matching machines that enrol later become members too")
		cmd.Flags().StringVar(&req.Where, "where", "", "with --dynamic: only machines whose facts or labels meet `CONDITION`")
	}
	return cmd
}

// checkGroupWords checks the arguments of set, add and remove. Without members, remove does not delete the group,
// because a script with an empty variable would then lose it.
func checkGroupWords(cmd *cobra.Command, words []string) error {
	if cmd.Name() == "remove" && len(words) == 1 {
		return cli.Usagef("specify the machines to remove from the group; to delete the whole group: "+
			"dominion group delete %s", shellword.Quote(words[0]))
	}
	return cli.Args(2, 2, "a group's name and its members, such as web1,web2")(cmd, words)
}

func refuseExistingGroup(ctx context.Context, conn *client.Conn, name string) error {
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{Name: name})
	switch {
	case err != nil && call.CodeOf(err) != call.NotFound:
		return err
	case err == nil && len(resp.GetGroups()) > 0:
		return fmt.Errorf("the group %s already exists; use \"group set\" to replace its members, or \"group add\" "+
			"to add members", name)
	}
	return nil
}

func (a *app) groupDeleteCmd() *cobra.Command {
	var isPreview bool
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a group", Long: "Delete removes a group. Its machines stay enrolled.",
		Example: `  # Delete a group
  dominion group delete web`,
		Args: cli.Args(1, 1, "a group's name"), ValidArgsFunction: a.CompleteGroup,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			name := cli.GroupName(words[0])
			if isPreview {
				p, err := admin.PreviewGroupDeletion(ctx, conn, name)
				return a.ShowPreview(cli.Setting{Kind: "group", Name: name}, p, err)
			}
			if err := admin.DeleteGroup(ctx, conn, name); err != nil {
				return err
			}
			if a.Output == cli.OutText {
				return nil
			}
			return a.Document(map[string]string{"deleted": name})
		}),
	}
	cli.PreviewFlag(cmd, &isPreview)
	return cmd
}
