// Package nodes has the commands for network boot: node, nodescript, vnfs, boot and provisiond.
package nodes

import (
	"slices"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/provision/provisiond"
)

// app adds the commands of this package to a run of the program.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(base *cli.App) []*cobra.Command {
	a := &app{base}
	return slices.Concat(
		cli.InGroup(cli.GroupFleet, a.nodeCmd(), a.nodescriptCmd(), a.vnfsCmd(), a.bootCmd()),
		cli.InGroup(cli.GroupDaemons, a.provisiondCmd()))
}

// Names returns the programs that run on a node.
func Names() []cli.Name {
	return []cli.Name{
		{Name: provisiond.Name, Main: runProvisiond},
		{Name: provisiond.Getfile, Main: runProvisiond, Inner: true},
		{Name: provisiond.Unpack, Main: runProvisiond, Inner: true},
	}
}

// CompleteNode completes the name of a node.
func CompleteNode(a *cli.App) cobra.CompletionFunc { return (&app{a}).completeNode }
