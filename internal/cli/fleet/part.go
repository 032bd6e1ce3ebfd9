// Package fleet has the commands that list machines and sort them: machines, ping, status, map, group, label,
// maintenance, inventory and changes. It also has those that look after their agents: install, upgrade and move.
package fleet

import (
	"slices"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
)

// app adds the commands of this package to a run of the program.
type app struct{ *cli.App }

// Part returns what this package adds to the program.
func Part() cli.Part {
	machines, maintenance := cli.MachineOperand(), cli.MachineOperand()
	machines.Verbs = map[string]string{
		"show": "details", "info": "details", "describe": "details", "inspect": "details",
	}
	maintenance.Verbs = map[string]string{
		"set": "", "add": "", "create": "", "begin": "", "start": "",
		"remove": "end", "delete": "end", "rm": "end", "end": "end", "stop": "end",
		"cancel": "cancel",
	}
	return cli.Part{
		Commands: buildCommands,
		Orders: map[string]func(*cli.App) *cobra.Command{
			"ping": func(a *cli.App) *cobra.Command { return (&app{a}).pingCmd() },
		},
		Traits: map[string]cli.Traits{
			"changes": {Operand: cli.MachineOperand()},
			"group set": {EmptyFlags: []cli.EmptyFlag{
				{
					Name:   "where",
					Effect: "every machine of the target is a member; specify a condition, or omit the flag",
				},
			}},
			"install": {
				Operand: &cli.Operand{Noun: "host", Exists: mayBeHost, ListCommand: "dominion machines"},
			},
			"inventory":          {Operand: cli.MachineOperand()},
			"machines":           {Operand: machines},
			"maintenance":        {Operand: maintenance},
			"maintenance --here": {IsLocal: true},
			"move":               {Operand: &cli.Operand{Noun: "host"}},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return slices.Concat(
		cli.InGroup(cli.GroupFleet, a.minionsCmd(), a.groupCmd(), a.labelCmd(), a.statusCmd(),
			a.maintenanceCmd(), a.inventoryCmd(), a.changesCmd(), a.mapCmd()),
		cli.InGroup(cli.GroupAgents, a.moveCmd(), a.installCmd(), a.upgradeCmd()),
	)
}
