// Package orders has the commands that give orders and look after their jobs: call, run, script, copy, fetch, steps,
// check, logs, job, schedule, module and modules.
package orders

import (
	"slices"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/cli/streams"
)

// app adds the commands of this package to a run of the program.
type app struct{ *cli.App }

// Part returns what this package adds to the program.
func Part() cli.Part {
	process := streams.ListEmptyProcessFlags()
	args := []cli.EmptyFlag{
		{Name: "args", Effect: "the method runs with its defaults; specify JSON, or omit the flag"},
	}
	return cli.Part{
		Commands: buildCommands,
		Orders: map[string]func(*cli.App) *cobra.Command{
			"call":   func(a *cli.App) *cobra.Command { return (&app{a}).callCmd() },
			"copy":   func(a *cli.App) *cobra.Command { return (&app{a}).copyCmd() },
			"fetch":  func(a *cli.App) *cobra.Command { return (&app{a}).fetchCmd() },
			"run":    func(a *cli.App) *cobra.Command { return (&app{a}).runCmd() },
			"script": func(a *cli.App) *cobra.Command { return (&app{a}).scriptCmd() },
		},
		Traits: map[string]cli.Traits{
			"call":         {EmptyFlags: args},
			"job rerun":    {EmptyFlags: slices.Concat(process, args)},
			"modules":      {Operand: &cli.Operand{Noun: "module", Exists: isModule, Lists: true, Filters: true}},
			"run":          {EmptyFlags: process},
			"schedule set": {EmptyFlags: process},
			"script":       {EmptyFlags: process},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return slices.Concat(
		cli.InGroup(cli.GroupOrders, a.jobCmd(), a.stepsCmd(), a.scheduleCmd(), a.modulesCmd(), a.moduleCmd()),
		cli.InGroup(cli.GroupMonitor, a.checkCmd(), a.logsCmd()),
	)
}
