package simtest

import (
	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/cli/access"
	"dominion/internal/cli/auditlog"
	"dominion/internal/cli/cluster"
	"dominion/internal/cli/fleet"
	funccmd "dominion/internal/cli/func"
	"dominion/internal/cli/host"
	"dominion/internal/cli/monitor"
	"dominion/internal/cli/nodes"
	"dominion/internal/cli/orders"
	"dominion/internal/cli/streams"
)

// newProgram returns the parts of cmd/dominion that need no terminal and no port, for one command line. Call free
// afterwards: cobra keeps the completion of each flag in a global map, and through it all commands.
func newProgram() (p *cli.Program, free func()) {
	p = &cli.Program{Version: "devel", Parts: []cli.Part{
		orders.Part(), fleet.Part(), monitor.Part(), access.Part(), auditlog.Part(), host.Part(),
		streams.Part(), funccmd.Part(), cluster.Part(), nodes.Part(),
	}}

	handle := &cobra.Command{Use: "simtest", Hidden: true} // It only leads to the root.
	p.Parts = append(p.Parts, cli.Part{Commands: func(*cli.App) []*cobra.Command { return []*cobra.Command{handle} }})
	return p, func() { clearCommands(handle.Root()) }
}

func clearCommands(cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		clearCommands(below)
	}
	*cmd = cobra.Command{}
}
