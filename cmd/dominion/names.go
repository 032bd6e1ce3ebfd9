package main

import (
	"slices"

	"dominion/internal/cli"
	"dominion/internal/cli/cluster"
	funccmd "dominion/internal/cli/func"
	"dominion/internal/cli/nodes"
	"dominion/internal/cli/perceus"
)

// program returns the table of the commands, and of the names by which the program may be called.
func program() *cli.Program {
	return &cli.Program{
		Version: cli.BuildVersion(version),
		Names:   slices.Concat(funccmd.Names(), nodes.Names(), perceus.Names()),
		Parts:   []cli.Part{cluster.Commands, nodes.Commands, funccmd.Commands, perceus.Commands},
	}
}
