// Package streams has the commands that open a terminal or a tunnel to one machine: shell, connect, forward and
// ssh-config.
package streams

import (
	"github.com/spf13/cobra"

	"dominion/internal/cli"
)

// app adds the commands of this package to a run of the program.
type app struct{ *cli.App }

// Part returns what this package adds to the program.
func Part() cli.Part {
	return cli.Part{
		Commands: buildCommands,
		Traits: map[string]cli.Traits{
			"shell":      {EmptyFlags: ListEmptyProcessFlags()},
			"ssh-config": {Operand: cli.MachineOperand()},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return cli.InGroup(cli.GroupTunnels, a.shellCmd(), a.connectCmd(), a.forwardCmd(), a.sshConfigCmd())
}
