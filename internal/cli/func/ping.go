package funccmd

import (
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
)

func (l *funcLine) pingCmd() *cobra.Command {
	var verbose bool
	cmd := &cobra.Command{
		Use: "ping", Short: "Ask machines for a sign of life",
		Long: `Ping prints a line for each machine: [ ok ... ] HOST, or [ FAILED ] HOST. It waits for 5
seconds unless -t says otherwise.`,
		Example: "  func '*' ping\n  func -t 1 -e 'db*' '*' ping",
		Args:    cli.Args(0, 0, "nothing"),
	}
	cmd.RunE = l.do(func(ctx context.Context, conn *client.Conn, _ []string) error {
		opt, err := l.options(ctx, conn, false)
		if err != nil {
			return err
		}
		opt.Delegate = false // a ping reaches only direct sessions
		c, err := conn.Target(l.target, opt)
		if err != nil {
			return err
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
					l.tell("%s: %s", name, cli.Reason(r.Code, r.Detail))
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
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "say why one failed")
	return cmd
}

func (l *funcLine) listCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list_minions", Short: "List machines",
		Long:    "List_minions prints the names of the machines, one on each line, whether they are there or not.",
		Example: "  func '*' list_minions\n  func '@web' list_minions",
		Args:    cli.Args(0, 0, "nothing"),
	}
	cmd.RunE = l.do(func(ctx context.Context, conn *client.Conn, _ []string) error {
		l.down.ignore = true
		opt, err := l.options(ctx, conn, false)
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
		if len(r.Unknown) > 0 {
			return cli.ExitWith(cli.ExitIncomplete, "nobody knows "+cli.FoldedNames(r.Unknown))
		}
		return nil
	})
	cmd.Flags().BoolP("verbose", "v", false, "accepted")
	return cmd
}
