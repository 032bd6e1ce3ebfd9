package main

import (
	"dominion/internal/cli"
	"dominion/internal/cli/access"
	"dominion/internal/cli/auditlog"
	"dominion/internal/cli/cluster"
	"dominion/internal/cli/demo"
	"dominion/internal/cli/fleet"
	funccmd "dominion/internal/cli/func"
	"dominion/internal/cli/host"
	"dominion/internal/cli/mcpserver"
	"dominion/internal/cli/monitor"
	"dominion/internal/cli/nodes"
	"dominion/internal/cli/orders"
	"dominion/internal/cli/streams"
	"dominion/internal/cli/webconsole"
)

// program returns the program's commands and the other names that it answers to.
func program() *cli.Program {
	return &cli.Program{
		Version: cli.BuildVersion(version),
		Parts: []cli.Part{
			orders.Part(),
			streams.Part(),
			fleet.Part(),
			monitor.Part(),
			access.Part(),
			mcpserver.Part(),
			auditlog.Part(),
			host.Part(),
			webconsole.Part(),
			demo.Part(),
			cluster.Part(),
			funccmd.Part(),
			nodes.Part(),
		},
	}
}
