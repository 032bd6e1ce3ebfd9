package nodes

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/provision/provisiond"
)

func (a *app) provisiondCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "provisiond [options] SERVER[,SERVER...] STATE [ARG...]",
		Short: "Fetch and run this node's script",
		Long: `Provisiond fetches this node's script for a state from an overlord, and runs it.
It takes the options of Perceus's provisiond; dominion provisiond -h lists them.
When it is run as dominion provisiond, it always reports failures, as if -v were
given.

In the state init, the node identifies itself by the value of dominion.nonce= on
the kernel command line. In other states it uses the certificate of its agent.

The exit status is that of the script. It is 255 if no server sent a script, and
1 for wrong usage.

It takes the fleet's pin from the first of these places: --pin, the agent's root
certificate (except in init), /etc/dominion/pin, and the kernel command line.`,
		Example: `  # Run this node's ready script once
  dominion provisiond dc1 ready
  # Run it every 5 minutes, from either server
  dominion provisiond -i 300 dc1,dc2 ready
  # In an initramfs; the kernel's command line names the server
  dominion provisiond -v - init`,
		Args:               cobra.ArbitraryArgs, // provisiond parses its own arguments
		DisableFlagParsing: true,
		RunE: a.RawAction(func(ctx context.Context, _ *cobra.Command, words []string) error {
			if len(words) > 0 && words[0] != "--report" { // Only under Perceus's name does it fail in silence.
				words = append([]string{"-v"}, words...)
			}
			if code := runProvisiond(ctx, provisiond.Name, words); code != 0 {
				return cli.QuietExit(code)
			}
			return nil
		}),
	}
}

// runProvisiond runs provisiond under one of its names.
func runProvisiond(ctx context.Context, name string, words []string) int {
	return provisiond.Main(ctx, provisiond.Invocation{
		Name: name, Args: words, Environ: os.Environ(), Stdout: os.Stdout, Stderr: os.Stderr,
	})
}
