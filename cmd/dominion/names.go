package main

import (
	"slices"

	"dominion/internal/cli"
	"dominion/internal/cli/cluster"
	funccmd "dominion/internal/cli/func"
	"dominion/internal/cli/nodes"
	"dominion/internal/cli/perceus"
)

// program returns the program's commands and the other names that it answers to.
func program() *cli.Program {
	return &cli.Program{
		Version: cli.BuildVersion(version),
		Names:   slices.Concat(funccmd.Names(), nodes.Names(), perceus.Names()),
		Parts:   []cli.Part{cluster.Commands, nodes.Commands, funccmd.Commands, perceus.Commands},
	}
}
