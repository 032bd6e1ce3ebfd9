// Package agents has the commands that install agents on other machines, upgrade them, and move them to another
// overlord.
package agents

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
			"install": {
				Operand: &cli.Operand{Noun: "host", Exists: mayBeHost, ListCommand: "dominion machines"},
			},
			"move": {Operand: &cli.Operand{Noun: "host"}},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return cli.InGroup(cli.GroupAgents, a.moveCmd(), a.installCmd(), a.upgradeCmd())
}
