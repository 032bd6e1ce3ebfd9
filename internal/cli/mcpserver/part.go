// Package mcpserver has the commands that connect an AI assistant: dominion mcp and its subcommands.
package mcpserver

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
			"mcp setup": {IsLocal: true, IgnoredFlags: "state overlord context"},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return cli.InGroup(cli.GroupApprovals, a.mcpCmd())
}
