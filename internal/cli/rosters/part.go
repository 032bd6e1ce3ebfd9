// Package rosters has the commands that keep the roster and decide requests: roster, request, approve and reject.
package rosters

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
			"approve": {Operand: &cli.Operand{Noun: "request", Lists: true, Verbs: map[string]string{"show": "show"}}},
			"reject":  {Operand: &cli.Operand{Noun: "request", ListCommand: "dominion approve"}},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return cli.InGroup(cli.GroupApprovals, a.rosterCmd(), a.approveCmd(), a.rejectCmd(), a.requestCmd())
}
