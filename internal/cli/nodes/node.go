package nodes

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/provision"
	"dominion/internal/text/input"
	"dominion/target"
)

func (a *app) nodeCmd() *cobra.Command {
	return cli.ParentCommand("node", "Manage machines that boot by network",
		`A node is a machine that the overlord provisions. The overlord knows it by its MAC
addresses. A new machine becomes a node at its first boot, and waits for approval.

TARGET takes names, globs, ranges and groups, as for orders, or one MAC address.`,
		`  # List all nodes
  dominion node list
  # Let a range of nodes boot
  dominion node approve 'n[0000-0015]'
  # Choose their image and group
  dominion node set 'n*' vnfs=debian13 group=web
  # Restart a node through its BMC
  dominion node power cycle n0003
  # Follow the boots
  dominion node watch`,
		a.nodeAddCmd(), a.nodeApproveCmd(), a.nodeRemoveCmd(), a.nodeListCmd(), a.nodeReplaceCmd(), a.nodeSetCmd(), a.nodeShowCmd(),
		a.nodeStatusCmd(), a.nodeSummaryCmd(), a.nodeImportCmd(),
		a.nodePowerCmd(), a.nodeRetryCmd(), a.nodeWatchCmd())
}

// unknownNodes returns the error for names that match no node, after the others have been handled.
func (a *app) unknownNodes(unknown string) error {
	if unknown == "" {
		return nil
	}
	return cli.ExitWith(cli.ExitIncomplete, admin.DescribeUnknownNodes(unknown))
}

// missingVNFS warns that nodes were set to a capsule that does not exist.
func (a *app) missingVNFS(name string) {
	if name != "" {
		a.Note("dominion: capsule %s does not exist yet; see: dominion vnfs list", name)
	}
}

func (a *app) nodeAddCmd() *cobra.Command {
	var (
		group, vnfs, mode string
		enabled           bool
		debug             uint32
	)
	cmd := &cobra.Command{
		Use: "add MAC[,MAC...] [NAME]", Short: "Add and approve a node before its first boot",
		Long: `Add creates an approved node. Without NAME, the node gets the next free name.
List the MAC addresses of all network cards that may boot. MAC=ADDRESS gives a
card a fixed IPv4 address; cards without an address share the address of the
first card.

A MAC address may have colons, dashes, Cisco's dots, no separators, or PXE's 01- in
front.

A node is provisioned at its next network boot. If NAME is an enrolled machine, it
boots from its disk instead, unless you give --boot provision.`,
		Example: `  # With an automatic name
  dominion node add 52:54:00:12:34:56
  # With name, group and image
  dominion node add 52:54:00:12:34:56 web1 --group web --vnfs debian13
  # With two network cards
  dominion node add 52:54:00:12:34:56,52:54:00:12:34:57 db1
  # With a fixed address for each
  dominion node add 52:54:00:12:34:56=10.1.0.7,52:54:00:12:34:57=10.2.0.7 db1`,
		Args: cli.Args(1, 2, "a MAC address and an optional name"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		req := &apipb.AddNodeRequest{Hwaddr: words[0], Group: cli.GroupName(group), Vnfs: vnfs, Enabled: &enabled, Debug: debug}
		if len(words) == 2 {
			req.Name = words[1]
		}
		req.Boot = input.Lower(mode)
		resp, err := conn.Nodes.AddNode(ctx, req)
		if err != nil {
			return err
		}
		a.missingVNFS(resp.GetMissingVnfs())
		if a.Output != cli.OutText {
			return a.Document(nodeInfoOf(resp.GetNode()))
		}
		if req.Boot == "" && resp.GetNode().GetBoot() == string(provision.BootLocal) {
			return a.Text("added %s, which is enrolled and boots from its disk\n", resp.GetNode().GetName())
		}
		return a.Text("added %s\n", resp.GetNode().GetName())
	})
	fl := cmd.Flags()
	fl.StringVar(&group, "group", "", "the node's primary `GROUP`; the node is added to it")
	fl.StringVar(&vnfs, "vnfs", "", "the node's capsule (`VNFS` image)")
	addBootFlag(cmd, &mode, "the node's boot `MODE`: provision, local or hold")
	fl.BoolVar(&enabled, "enabled", true, "if false, the standard node scripts refuse to provision the node")
	fl.Uint32Var(&debug, "debug", 0, "the debug `LEVEL` of the node's scripts, 0 to 9")
	a.CompleteFlag(cmd, "group", func(ctx context.Context, conn *client.Conn) ([]string, error) { return cli.GroupNames(ctx, conn, "") })
	a.CompleteFlag(cmd, "vnfs", func(ctx context.Context, conn *client.Conn) ([]string, error) { return remoteCapsules(ctx, conn, "") })
	return cmd
}

func addBootFlag(cmd *cobra.Command, mode *string, usage string) {
	cmd.Flags().StringVar(mode, "boot", "", usage)
	completeWith(cmd, "boot", "provision", "local", "hold")
}

func completeWith(cmd *cobra.Command, flag string, values ...string) {
	complete := cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc(flag, complete); err != nil {
		panic(err) // a bug: the flag does not exist
	}
}

func (a *app) nodeApproveCmd() *cobra.Command {
	return withForce(&cobra.Command{
		Use: "approve TARGET", Short: "Approve nodes that are waiting to boot",
		Long: `Approve admits new nodes. They then get their scripts and files, secrets included,
and may enrol as minions.

The overlord also holds a node back if a second IP address claims to be that
node while it boots. Approve releases such a node: the running boot is
cancelled, and the next machine that asks is accepted as the node. Check both
addresses with "dominion node status" first.`,
		Example: "  # Let one node boot\n  dominion node approve n0007\n  # Let a range of nodes boot\n  dominion node approve 'n[0000-0015]'",
		Args:    cli.Args(1, 1, "a target"), ValidArgsFunction: a.completeNode,
		RunE: a.changeNodes(func(ctx context.Context, conn *client.Conn, words []string) error {
			resp, err := conn.Nodes.ApproveNodes(ctx, &apipb.ApproveNodesRequest{Target: words[0]})
			if err != nil {
				return cli.NoNode(err)
			}
			if err := a.changedNodes("approved", resp.GetNodes()); err != nil {
				return err
			}
			return a.unknownNodes(resp.GetUnknown())
		}),
	})
}

func (a *app) nodeRemoveCmd() (cmd *cobra.Command) {
	return withForce(&cobra.Command{
		Use: "remove TARGET", Short: "Remove nodes",
		Long: `Remove deletes nodes with their settings, and cancels their running boots. If
such a machine boots by network again, it becomes a new node. If the machine has
enrolled an agent, that agent stays in the fleet; to remove both the node and
the agent, run "dominion machines remove".`,
		Example: "  # Remove one node\n  dominion node remove n0007",
		Args:    cli.Args(1, 1, "a target"), ValidArgsFunction: a.completeNode,
		RunE: a.changeNodes(func(ctx context.Context, conn *client.Conn, words []string) error {
			resp, err := conn.Nodes.DeleteNodes(ctx, &apipb.DeleteNodesRequest{Target: words[0]})
			if err != nil {
				return cli.NoNode(err)
			}
			if a.Output != cli.OutText {
				if err := a.Document(map[string]any{"deleted": resp.GetDeleted(), "count": resp.GetCount()}); err != nil {
					return err
				}
			} else if resp.GetCount() > 0 {
				if err := a.Text("removed %s\n", resp.GetDeleted()); err != nil {
					return err
				}
			}
			return a.unknownNodes(resp.GetUnknown())
		}),
	})
}

func (a *app) nodeReplaceCmd() *cobra.Command {
	return &cobra.Command{
		Use: "replace NODE NEW", Short: "Move a node to other hardware",
		Long: `Replace moves NODE to a new machine. NODE keeps its name and settings. NEW is
either a list of MAC addresses, or another node. If NEW is a node, NODE takes
over its MAC addresses and its BMC, and NEW is removed.

A node whose scripts installed it to disk is installed again at its next boot. After
changing only a network card, use "dominion node set NODE mac=..." instead.`,
		Example: `  # The new machine has booted as n0017
  dominion node replace n0003 n0017
  # By the MAC addresses of the new machine
  dominion node replace n0003 52:54:00:12:34:56,52:54:00:12:34:57`,
		Args: cli.Args(2, 2, "the node to replace, and the new node or its MAC addresses"), ValidArgsFunction: a.completeNode,
		RunE: a.withOwnNodes(func(ctx context.Context, conn *client.Conn, words []string) error {
			resp, err := conn.Nodes.ReplaceNode(ctx, &apipb.ReplaceNodeRequest{Name: words[0], By: words[1]})
			if err != nil {
				return err
			}
			d := nodeInfoOf(resp.GetNode())
			if a.Output != cli.OutText {
				return a.Document(d)
			}
			return a.Text("%s is %s now\n", d.Name, d.macs())
		}),
	}
}

func (a *app) nodeRetryCmd() *cobra.Command {
	return withForce(&cobra.Command{
		Use: "retry TARGET", Short: "Let stopped nodes boot again",
		Long: `After three failed boots in a row, a node is stopped and may not boot again;
"dominion node status" shows why. Retry lets the stopped nodes of TARGET boot
again, and leaves all others alone. A node that waits in iPXE continues within
15 seconds.`,
		Example: "  # Let one node try again\n  dominion node retry n0007\n  # After you have fixed a script\n  dominion node retry '*'",
		Args:    cli.Args(1, 1, "a target"), ValidArgsFunction: a.completeNode,
		RunE: a.changeNodes(func(ctx context.Context, conn *client.Conn, words []string) error {
			found, err := findNodes(ctx, conn, words[0], "")
			if err != nil {
				return err
			}
			var names []string
			for _, n := range found.GetNodes() {
				if n.GetStopped() {
					names = append(names, n.GetName())
				}
			}
			var changed []*apipb.Node
			if len(names) > 0 {
				resp, err := conn.Nodes.SetNodes(ctx, &apipb.SetNodesRequest{Target: target.Fold(names), Boot: new("provision")})
				if err != nil {
					return err
				}
				changed = resp.GetNodes()
			}
			if err := a.changedNodes("retrying", changed); err != nil {
				return err
			}
			return a.unknownNodes(found.GetUnknown())
		}),
	})
}

// findNodes returns the nodes of a target. It fails if the target is a pattern that matches none.
func findNodes(ctx context.Context, conn *client.Conn, expr, exclude string) (*apipb.NodesResponse, error) {
	resp, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{Target: expr, Exclude: exclude})
	switch {
	case err != nil:
		return nil, cli.NoNode(err)
	case expr == "" || len(resp.GetNodes()) == 0 && resp.GetUnknown() == "":
		return nil, noNodeMatches(expr)
	}
	return resp, nil
}

func noNodeMatches(expr string) error {
	return cli.ExitWith(cli.ExitNoMatch, fmt.Sprintf("no node matches %q; list the nodes with: dominion node list",
		expr))
}

func (a *app) completeNode(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		head := word[:strings.LastIndexAny(word, ",;&!")+1]
		if strings.HasPrefix(word[len(head):], "@") {
			return cli.GroupNames(ctx, conn, head+"@")
		}
		resp, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{})
		if err != nil {
			return nil, err
		}
		var out []string
		for _, n := range resp.GetNodes() {
			if strings.HasPrefix(n.GetName(), word[len(head):]) {
				out = append(out, head+n.GetName())
			}
		}
		return out, nil
	})
}

// remoteCapsules returns the names of the overlord's capsules.
func remoteCapsules(ctx context.Context, conn *client.Conn, prefix string) ([]string, error) {
	resp, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{})
	if err != nil {
		return nil, err
	}
	var out []string
	for _, name := range resp.GetProvision().GetCapsules() {
		out = append(out, prefix+name)
	}
	return out, nil
}

// completeNodeState completes a node, then a state.
func (a *app) completeNodeState(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(words) != 1 {
		return a.completeNode(cmd, words, word)
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		resp, err := conn.Nodes.Nodes(ctx, &apipb.NodesRequest{})
		if err != nil {
			return nil, err
		}
		return resp.GetProvision().GetStates(), nil
	})
}
