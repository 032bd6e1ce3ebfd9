// Package monitor has the commands that watch machines and report events: events, rule, alert and watch.
package monitor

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
			"events": {Operand: cli.MachineOperand()},
			"alert add": {EmptyFlags: []cli.EmptyFlag{
				{Name: "name", Effect: "the destination is named after its kind; specify a name"},
			}},
			"alert send": {IsLinuxOnly: true},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return cli.InGroup(cli.GroupMonitor, a.eventsCmd(), a.ruleCmd(), a.hookCmd(), a.watchCmd())
}
