// Package host has the commands that run the daemons of this host or work on their files: setup, overlord, minion,
// config, reload, store, backup, restore and recover.
package host

import (
	"slices"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
)

// app adds the commands of this package to a run of the program.
type app struct{ *cli.App }

// Part returns what this package adds to the program.
func Part() cli.Part {
	archive := &cli.Operand{Noun: "file", Exists: cli.IsFile, ListCommand: "dominion backup list"}
	return cli.Part{
		Commands: buildCommands,
		Traits: map[string]cli.Traits{
			"backup":        {IsLinuxOnly: true, IgnoredFlags: "overlord context", Operand: archive},
			"backup verify": {IgnoredFlags: "state"},
			"config":        {IsLinuxOnly: true, IgnoredFlags: "state overlord context output"},
			"minion": {
				IsLinuxOnly:   true,
				IgnoredFlags:  "overlord context",
				IsLocal:       true,
				HasAgentState: true,
			},
			"overlord": {IsLinuxOnly: true, IgnoredFlags: "overlord context output", IsLocal: true},
			"recover":  {IsLinuxOnly: true, IsRootOnly: true},
			"reload":   {IsLinuxOnly: true, IsRootOnly: true},
			"restore":  {IsLinuxOnly: true, IgnoredFlags: "overlord context", Operand: archive},
			"setup":    {IsLinuxOnly: true, IgnoredFlags: "overlord context", IsLocal: true},
			"setup minion": {
				HasAgentState: true,
				EmptyFlags: []cli.EmptyFlag{
					{Name: "roster", Effect: "the machine does not wait for a roster; specify the roster's digest"},
				},
			},
			"store": {IsLinuxOnly: true, IgnoredFlags: "overlord context"},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return slices.Concat(
		cli.InGroup(cli.GroupDaemons, a.setupCmd(), a.overlordCmd(), a.minionCmd(), a.configCmd(), a.storeCmd(),
			a.recoverCmd(), a.backupCmd(), a.restoreCmd(), a.reloadCmd()),
		[]*cobra.Command{a.upgradeStepCmd()},
	)
}
