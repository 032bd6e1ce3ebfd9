package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// The groups of commands in dominion --help.
const (
	groupOrders  = "orders"
	GroupFleet   = "fleet"
	GroupTrust   = "trust"
	GroupDaemons = "daemons"
)

// InGroup puts commands into a group of dominion --help, and returns them.
func InGroup(group string, cmds ...*cobra.Command) []*cobra.Command {
	for _, c := range cmds {
		c.GroupID = group
	}
	return cmds
}

// Root builds the command tree. It keeps no global state.
func (a *App) Root() *cobra.Command {
	root := &cobra.Command{
		Use:   "dominion",
		Short: "Run a fleet of Linux machines",
		Long: `Dominion runs a fleet of Linux machines: it enrols them, gives them signed
orders, shows their answers as they come, and keeps an audit trail that can be
verified.

Exit codes: 0 done, 1 failed, 2 usage, 3 incomplete (some or all machines failed
or did not answer), 4 no machine matched, 130 interrupted.`,
		Example: `  dominion demo
  sudo dominion setup overlord
  dominion ping '*'
  dominion call 'web[01-20]' test.ping
  dominion run '@web' -- uname -r`,
		Args:          cobra.NoArgs,
		SilenceErrors: true,
		SilenceUsage:  true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cmd.Help(); err != nil {
				return err
			}
			return Usagef("give a command")
		},
	}
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	root.CompletionOptions.DisableDefaultCmd = true
	a.EndpointFlags(root)
	root.PersistentFlags().StringVarP(&a.Output, "output", "o", "text", "output as `FORMAT`: text, json, jsonl, csv")
	a.complete(root)
	root.AddGroup(
		&cobra.Group{ID: groupOrders, Title: "Orders:"},
		&cobra.Group{ID: GroupFleet, Title: "The fleet:"},
		&cobra.Group{ID: GroupTrust, Title: "Trust:"},
		&cobra.Group{ID: GroupDaemons, Title: "Daemons:"},
	)
	root.AddCommand(InGroup(groupOrders, a.callCmd(), a.runCmd(), a.scriptCmd(), a.copyCmd(), a.fetchCmd(), a.pingCmd(), a.checkCmd(), a.jobCmd())...)
	root.AddCommand(InGroup(groupOrders, a.shellCmd(), a.connectCmd(), a.forwardCmd(), a.sshConfigCmd())...)
	root.AddCommand(InGroup(GroupFleet, a.minionsCmd(), a.eventsCmd(), a.ruleCmd(), a.hookCmd(), a.watchCmd(), a.modulesCmd(), a.moduleCmd(), a.groupCmd(), a.mapCmd(), a.statusCmd())...)
	root.AddCommand(InGroup(GroupTrust, a.certCmd(), a.tokenCmd(), a.operatorCmd(), a.loginCmd(), a.pinCmd(), a.auditCmd())...)
	root.AddCommand(InGroup(GroupDaemons, a.setupCmd(), a.overlordCmd(), a.minionCmd(), a.demoCmd(), a.configCmd(), a.storeCmd())...)
	root.AddCommand(a.versionCmd(), a.linksCmd(), a.manCmd(), a.completionCmd())
	for _, part := range a.Program.Parts {
		root.AddCommand(part(a)...)
	}
	a.completeTargetFlags(root)
	return root
}

// EndpointFlags adds the flags that locate the overlord.
func (a *App) EndpointFlags(cmd *cobra.Command) {
	f := cmd.PersistentFlags()
	f.StringVar(&a.state, "state", "", "state `DIR` of the overlord on this host (or DOMINION_STATE; default /var/lib/dominion/overlord)")
	f.StringVar(&a.Overlord, "overlord", "", "`ADDR` of an overlord elsewhere, with an operator's context")
	f.StringVar(&a.Context, "context", "", "`NAME` of the operator's context (or DOMINION_CONTEXT; default: the current one)")
}

// ParentCommand returns a command that only holds subcommands. Running it alone is a usage error.
func ParentCommand(use, short, long, example string, children ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Example: example,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("there is no %q; see: %s --help", args[0], cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			return Usagef("say what to do; see: %s --help", cmd.CommandPath())
		},
	}
	c.AddCommand(children...)
	return c
}

// Args checks the number of arguments; a negative most means no limit. what describes them in errors.
func Args(least, most int, what string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, words []string) error {
		switch {
		case len(words) < least:
			return fmt.Errorf("give %s; see: %s --help", what, cmd.CommandPath())
		case most >= 0 && len(words) > most:
			return fmt.Errorf("%q is one word too many, wanted is %s; see: %s --help", words[most], what, cmd.CommandPath())
		}
		return nil
	}
}
