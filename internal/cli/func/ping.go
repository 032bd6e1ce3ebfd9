package funccmd

import (
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
)

const delegateUsage = "include machines below sub-overlords (default: delegate in overlord.yaml)"

func (l *funcLine) pingCmd() *cobra.Command {
	var verbose, delegate bool
	cmd := &cobra.Command{
		Use: "ping", Short: "Check which machines answer",
		Long: `Ping prints one line for each machine: [ ok ... ] HOST, or [ FAILED ] HOST. It
waits 5 seconds, unless you use -t.`,
		Example: `  # Check all machines
  func '*' ping
  # Wait one second, and exclude the databases
  func -t 1 -e 'db*' '*' ping`,
		Args: cli.Args(0, 0, "nothing"),
	}
	cmd.RunE = l.do(func(ctx context.Context, conn *client.Conn, _ []string) error {
		opt, err := l.options(ctx, conn, delegate)
		if err != nil {
			return err
		}
		c, err := conn.Target(l.target, opt)
		if err != nil {
			return err
		}
		if !opt.Delegate && !conn.IsKnownFlat() { // A ping does not name the machines that it leaves out.
			if _, err := c.Resolve(ctx); err != nil {
				return err
			}
		}
		pings, err := c.Ping(ctx)
		if err != nil {
			return err
		}
		defer pings.Close()
		found := make(map[string]call.Result)
		for r, err := range pings.Results() {
			if err != nil {
				return err
			}
			found[r.Machine] = r
		}
		failed := 0
		for _, name := range slices.Sorted(maps.Keys(found)) {
			how := "[ ok ... ]"
			if r := found[name]; r.Code != call.OK {
				how = "[ FAILED ]"
				failed++
				if verbose {
					l.tell("%s: %s", name, phrase.Reason(r.Code, r.Detail))
				}
			}
			if err := l.a.Text("%s %s\n", how, name); err != nil {
				return err
			}
		}
		if failed > 0 {
			return cli.QuietExit(cli.ExitIncomplete)
		}
		return nil
	})
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "show the reason for each failure")
	cmd.Flags().BoolVarP(&delegate, "delegate", "d", false, delegateUsage)
	return cmd
}

func (l *funcLine) listCmd() *cobra.Command {
	var delegate bool
	cmd := &cobra.Command{
		Use: "list_minions", Short: "List machines",
		Long: `List_minions prints the names of the machines, one on each line, whether or not
they are connected.`,
		Example: `  # List all machines
  func '*' list_minions
  # List a group
  func '@web' list_minions`,
		Args: cli.Args(0, 0, "nothing"),
	}
	cmd.RunE = l.do(func(ctx context.Context, conn *client.Conn, _ []string) error {
		l.down.ignore = true
		opt, err := l.options(ctx, conn, delegate)
		if err != nil {
			return err
		}
		c, err := conn.Target(l.target, opt)
		if err != nil {
			return err
		}
		r, err := c.Resolve(ctx)
		if err != nil {
			return err
		}
		for _, name := range r.Names {
			if err := l.a.Text("%s\n", name); err != nil {
				return err
			}
		}
		if missing := order.ListMissing(r); len(missing) > 0 {
			return cli.ExitWith(cli.ExitIncomplete, "no machine is named "+phrase.FoldedNames(missing))
		}
		if undecided := order.ListUndecided(r); len(undecided) > 0 {
			return cli.ExitWith(cli.ExitIncomplete, order.DescribeUndecided(undecided, r.Silent))
		}
		return nil
	})
	cmd.Flags().BoolP("verbose", "v", false, "accepted")
	cmd.Flags().BoolVarP(&delegate, "delegate", "d", false, delegateUsage)
	return cmd
}
