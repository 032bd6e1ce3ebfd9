// Package nodes has the commands for network boot: node, nodescript, vnfs, boot and provisiond. It also has the
// commands of Perceus, with its options and columns.
package nodes

import (
	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/provision/provisiond"
)

// app adds the commands of this package to a run of the program.
type app struct{ *cli.App }

// Part returns what this package adds to the program.
func Part() cli.Part {
	statedir := []cli.EmptyFlag{
		{Name: "statedir", Effect: "the command uses the files of this host's overlord; specify a directory"},
	}
	return cli.Part{
		Commands: buildCommands,
		Names:    listNames(),
		Traits: map[string]cli.Traits{
			"boot": {EmptyFlags: statedir},
			"boot build-initramfs": {
				IsLinuxOnly:  true,
				IgnoredFlags: "overlord context",
				Operand:      &cli.Operand{Noun: "file", Exists: cli.IsFile},
			},
			"nodescript":         {IsLinuxOnly: true, EmptyFlags: statedir},
			"nodescript install": {IgnoredFlags: "overlord context"},
			"nodescript lint":    {IgnoredFlags: "overlord context"},
			"perceus vnfs":       {IsLinuxOnly: true},
			"provisiond":         {IsLinuxOnly: true, IgnoredFlags: "state overlord context output"},
			"vnfs":               {IsLinuxOnly: true, IgnoredFlags: "overlord context", EmptyFlags: statedir},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{base}
	boot := cli.InGroup(cli.GroupBoot, a.nodeCmd(), a.nodescriptCmd(), a.vnfsCmd(), a.bootCmd(), a.provisiondCmd())
	return append(boot, a.perceusCmd())
}

// listNames returns the programs that run on a node, and perceus.
func listNames() []cli.Name {
	return []cli.Name{
		{Name: provisiond.Name, Main: runProvisiond},
		{Name: provisiond.Getfile, Main: runProvisiond, Inner: true},
		{Name: provisiond.Unpack, Main: runProvisiond, Inner: true},
		{Name: perceusName, Root: func(a *cli.App) *cobra.Command { return (&app{a}).perceusRoot() }},
	}
}
