package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// The groups of commands in dominion --help.
const (
	GroupOrders    = "orders"
	GroupTunnels   = "tunnels"
	GroupFleet     = "fleet"
	GroupAgents    = "agents"
	GroupMonitor   = "monitor"
	GroupTrust     = "trust"
	GroupApprovals = "approvals"
	GroupDaemons   = "daemons"
	GroupBoot      = "boot"
	GroupCluster   = "cluster"
)

// InGroup puts commands into a group of dominion --help, and returns them.
func InGroup(group string, cmds ...*cobra.Command) []*cobra.Command {
	for _, c := range cmds {
		c.GroupID = group
	}
	return cmds
}

// Root builds the command tree. It keeps no global state.
func (a *App) Root() *cobra.Command { return a.rootFor(nil) }

// rootFor builds as much of the command tree as a command line with these words needs. Scripts give orders in loops,
// and building all other commands would take a tenth of an order's time.
func (a *App) rootFor(words []string) *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "dominion",
		Short: "Run a fleet of Linux machines",
		Long: `Dominion runs a fleet of Linux machines. The server is called the overlord, and
the agent on each machine is a minion. Every order is signed and recorded.

The programs of Func and Perceus are subcommands too; see: dominion func --help`,
		Example: `  # Run a command on the group web
  dominion run '@web' -- uname -r
  # Restart a service on twenty machines, five at a time
  dominion call 'web[01-20]' service.restart nginx --batch 5
  # Copy a file to all machines
  dominion copy motd '*:/etc/motd'`,
		Args:          noWords,
		SilenceErrors: true,
		SilenceUsage:  true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if version {
				return a.printVersion()
			}
			if err := cmd.Help(); err != nil {
				return err
			}
			return Usagef("missing command")
		},
	}
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	root.CompletionOptions.DisableDefaultCmd = true
	root.SetHelpFunc(a.help)
	root.SetFlagErrorFunc(explainFlagError)
	root.SetHelpCommand(a.helpCmd())
	root.Flags().BoolVar(&version, "version", false, "print the version")
	a.EndpointFlags(root)
	root.PersistentFlags().StringVarP(&a.Output, "output", "o", "text", "print as `FORMAT`: text, json, jsonl or csv")
	a.complete(root)
	root.AddGroup(
		&cobra.Group{ID: GroupOrders, Title: "Orders"},
		&cobra.Group{ID: GroupTunnels, Title: "Tunnels"},
		&cobra.Group{ID: GroupFleet, Title: "Fleet"},
		&cobra.Group{ID: GroupAgents, Title: "Agents"},
		&cobra.Group{ID: GroupMonitor, Title: "Monitoring"},
		&cobra.Group{ID: GroupTrust, Title: "Access"},
		&cobra.Group{ID: GroupApprovals, Title: "Approvals"},
		&cobra.Group{ID: GroupDaemons, Title: "Server"},
		&cobra.Group{ID: GroupBoot, Title: "Network boot"},
		&cobra.Group{ID: GroupCluster, Title: "Ganeti confd"},
	)
	if build := a.Program.findOrder(words); build != nil {
		root.AddCommand(build(a))
		return root
	}

	for _, part := range a.Program.listParts() {
		root.AddCommand(part.build(a)...)
		a.applyTraits(root, part)
	}
	acceptSynonyms(root, words)
	root.ValidArgs = a.Program.listOldNames(root)
	a.completeTargetFlags(root)
	return root
}

// EndpointFlags adds the flags that locate the overlord.
func (a *App) EndpointFlags(cmd *cobra.Command) {
	f := cmd.PersistentFlags()
	f.StringVar(&a.State, "state", "", "state `DIR` of the overlord on this host (or DOMINION_STATE; default /var/lib/dominion/overlord)")
	f.StringVar(&a.Overlord, "overlord", "",
		"address `ADDR` of a remote overlord; you must have logged in to it (dominion login)")
	f.StringVar(&a.Context, "context", "",
		"`NAME` of the saved login to use (or DOMINION_CONTEXT; default: the current one)")
}

// ParentCommand returns a command that only holds subcommands. Running it alone is a usage error.
func ParentCommand(use, short, long, example string, children ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Example: example,
		Args: noWords,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var verbs []string
			for _, child := range visibleCommands(cmd) {
				verbs = append(verbs, child.Name())
			}
			return Usagef("specify a command: %s; see: %s --help", strings.Join(verbs, ", "), cmd.CommandPath())
		},
	}
	c.AddCommand(children...)
	return c
}

// noWords refuses any argument of a command that only holds subcommands.
func noWords(cmd *cobra.Command, words []string) error {
	if len(words) > 0 {
		return unknownCommand(cmd, words[0], false)
	}
	return nil
}

// Args checks the number of arguments; a negative most means no limit. what describes them in errors.
func Args(least, most int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, words []string) error {
		switch {
		case len(words) < least:
			return fmt.Errorf("missing argument: specify %s; see: %s --help", what, cmd.CommandPath())
		case most >= 0 && len(words) > most:
			return fmt.Errorf("unexpected argument %q (expected: %s); see: %s --help", words[most], what, cmd.CommandPath())
		}
		return nil
	}
}
