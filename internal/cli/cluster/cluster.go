package cluster

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
)

func (a *app) clusterCmd() *cobra.Command {
	return cli.ParentCommand("cluster", "Manage Ganeti cluster data for confd",
		`Master candidates answer confd queries from the cluster data: nodes, roles,
addresses, instances and disks. The nodes are the machines of this overlord.
Each change creates a signed version of the data with a higher serial number.
The candidates receive that version, and serve it even while the overlord is
down.

NODE is a node's full name, or the name shortened at a dot, such as web1 for
web1.example.org.`,
		`  # Create a cluster
  dominion cluster set-master web1
  # Choose three candidates
  dominion cluster candidate add web1 web2 web3
  # Check them
  dominion cluster show
  # Save the key
  (umask 077; dominion cluster key show > hmac.key)
  # Ask the candidates for the master
  dominion confd query master --peers web1,web2,web3 --key hmac.key`,
		a.clusterShowCmd(), a.clusterMasterCmd(), a.clusterCandidateCmd(), a.clusterNodeCmd(), a.clusterInstanceCmd(),
		a.clusterImportCmd(), a.clusterExportCmd(), a.clusterKeyCmd())
}

// changedDoc is the JSON outcome of a change.
type changedDoc struct {
	Serial  uint64 `json:"serial"`
	Changed bool   `json:"changed"` // a new version was made
}

// clusterChanged prints the outcome of a change.
func (a *app) clusterChanged(m *apipb.ClusterChanged) error {
	if n := m.GetNote(); n != "" {
		a.Note("dominion cluster: %s", a.AddressHints(n))
	}
	if a.Output != cli.OutText {
		return a.Document(changedDoc{Serial: m.GetSerial(), Changed: m.GetChanged()})
	}
	if !m.GetChanged() {
		return a.Text("serial %d, nothing to change\n", m.GetSerial())
	}
	return a.Text("serial %d\n", m.GetSerial())
}

// changing wraps f, which changes the cluster, as a command's RunE.
func (a *app) changing(f func(ctx context.Context, conn *client.Conn, words []string) (*apipb.ClusterChanged, error)) func(*cobra.Command, []string) error {
	return a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		resp, err := f(ctx, conn, words)
		if err != nil {
			return err
		}
		return a.clusterChanged(resp)
	})
}

func (a *app) clusterMasterCmd() *cobra.Command {
	return &cobra.Command{
		Use: "set-master NODE", Short: "Make a node the master",
		Long: `Set-master makes a node the master, and also a candidate. It creates the cluster
if there is none.`,
		Example: `  # Make web1 the master
  dominion cluster set-master web1`,
		Args: cli.Args(1, 1, "a node"), ValidArgsFunction: a.completeNodes(1, nil),
		RunE: a.changing(func(ctx context.Context, conn *client.Conn, words []string) (*apipb.ClusterChanged, error) {
			return conn.Cluster.SetMaster(ctx, &apipb.ClusterSetMasterRequest{Node: words[0]})
		}),
	}
}

func (a *app) clusterCandidateCmd() *cobra.Command {
	return cli.ParentCommand("candidate", "Choose the nodes that serve the cluster data",
		`Master candidates hold the cluster data and answer queries. With three or more,
a quorum survives the loss of one. Adding the first candidate creates the key
that signs the answers.`,
		`  # Add three candidates
  dominion cluster candidate add web1 web2 web3
  # Remove one
  dominion cluster candidate remove web3`,
		a.clusterCandidatesCmd("add NODE…", "Promote nodes to master candidates", "dominion cluster candidate add "+
			"web1 web2 web3", false),
		a.clusterCandidatesCmd("remove NODE…", "Demote master candidates to regular nodes", "dominion cluster "+
			"candidate remove web3", true))
}

func (a *app) clusterCandidatesCmd(use, short, example string, remove bool) *cobra.Command {
	long := short + ". They receive the data immediately, or when they next connect."
	if remove {
		long = short + ".\nThey delete the data and the key. A copy of the key stays valid until you run\ndominion cluster key rotate."
	}
	return &cobra.Command{
		Use: use, Short: short, Long: long, Example: "  # " + short + "\n  " + example,
		Args: cli.Args(1, 512, "1 to 512 node names"), ValidArgsFunction: a.completeNodes(512, func(n *apipb.ClusterNode) bool { return n.GetCandidate() == remove }),
		RunE: a.changing(func(ctx context.Context, conn *client.Conn, words []string) (*apipb.ClusterChanged, error) {
			return conn.Cluster.SetCandidates(ctx, &apipb.ClusterSetCandidatesRequest{Nodes: words, Remove: remove})
		}),
	}
}

func (a *app) clusterNodeCmd() *cobra.Command {
	return cli.ParentCommand("node", "Change or remove a node",
		"The nodes are the machines of this overlord, and those of an imported file.",
		`  # Set a node's address
  dominion cluster node set web1 --primary 192.0.2.1`,
		a.clusterNodeSetCmd(), a.clusterNodeRemoveCmd())
}

func (a *app) clusterNodeSetCmd() *cobra.Command {
	var primary, secondary, role string
	cmd := &cobra.Command{
		Use: "set NODE [--primary IP] [--secondary IP] [--role ROLE]", Short: "Set a node's addresses and its role",
		Long: `Set changes the addresses that queries return for a node. With "auto", the
primary address is the one that the machine connects from, and the secondary
address equals the primary. That is the default, except for imported nodes.

If the node is a master candidate, setting any role with --role makes it stop
being one.`,
		Example: `  # Set both addresses
  dominion cluster node set web1 --primary 192.0.2.1 --secondary 198.51.100.1
  # Take a node out of use
  dominion cluster node set web7 --role offline`,
		Args: cli.Args(1, 1, "a node"), ValidArgsFunction: a.completeNodes(1, nil),
	}
	fl := cmd.Flags()
	fl.StringVar(&primary, "primary", "", "the node's primary `IP` address, or auto")
	fl.StringVar(&secondary, "secondary", "", "`IP` address for traffic between nodes, or auto")
	fl.StringVar(&role, "role", "", "`ROLE` of the node: regular, drained or offline")
	completeFlag(cmd, "role", "regular", "drained", "offline")
	cmd.RunE = a.changing(func(ctx context.Context, conn *client.Conn, words []string) (*apipb.ClusterChanged, error) {
		req := &apipb.ClusterSetNodeRequest{Node: words[0]}
		for _, f := range []struct {
			name  string
			value *string
			to    **string
		}{{"primary", &primary, &req.Primary}, {"secondary", &secondary, &req.Secondary}, {"role", &role, &req.Role}} {
			if fl.Changed(f.name) {
				*f.to = f.value
			}
		}
		if req.Primary == nil && req.Secondary == nil && req.Role == nil {
			return nil, cli.Usagef("specify --primary, --secondary or --role")
		}
		return conn.Cluster.SetNode(ctx, req)
	})
	return cmd
}

func (a *app) clusterNodeRemoveCmd() *cobra.Command {
	return &cobra.Command{
		Use: "remove NODE", Short: "Remove an imported node",
		Long: `Remove deletes an imported node that is not enrolled. It refuses a node that has
instances.`,
		Example: `  # Remove a node
  dominion cluster node remove old1.example.org`,
		Args: cli.Args(1, 1, "a node"), ValidArgsFunction: a.completeNodes(1, func(n *apipb.ClusterNode) bool { return !n.GetEnrolled() }),
		RunE: a.changing(func(ctx context.Context, conn *client.Conn, words []string) (*apipb.ClusterChanged, error) {
			return conn.Cluster.RemoveNode(ctx, &apipb.ClusterRemoveNodeRequest{Node: words[0]})
		}),
	}
}

// completeNodes completes up to most arguments with the nodes that fits accepts. A nil fits accepts all.
func (a *app) completeNodes(most int, fits func(*apipb.ClusterNode) bool) cobra.CompletionFunc {
	return func(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(words) >= most {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names, directive := a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
			resp, err := conn.Cluster.Show(ctx, &apipb.ClusterShowRequest{})
			if err != nil {
				return nil, err
			}
			if !resp.GetExists() { // without a cluster, any machine may become the first node
				return cli.TargetNames(ctx, conn, cmd)
			}
			var out []string
			for _, n := range resp.GetNodes() {
				if (fits == nil || fits(n)) && strings.HasPrefix(n.GetName(), word) {
					out = append(out, n.GetName())
				}
			}
			return out, nil
		})
		return names, directive &^ cobra.ShellCompDirectiveNoSpace
	}
}

// completeFlag completes a flag to fixed words.
func completeFlag(cmd *cobra.Command, name string, words ...string) {
	if err := cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // a bug: the flag does not exist
	}
}
