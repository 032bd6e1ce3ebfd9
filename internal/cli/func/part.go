// Package funccmd has the programs of Func: func, funcd, the func-* tools, certmaster-ca and certmaster-request. It
// also has dominion import, which reads an installation of Func; package nodes adds the subcommand for Perceus.
package funccmd

import (
	"sync"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
)

// Part returns what this package adds to the program.
func Part() cli.Part {
	return cli.Part{
		Commands: buildCommands,
		Names:    listNames(),
		Traits: map[string]cli.Traits{
			"certmaster-request": {IsLinuxOnly: true},
			"func check":         {IsLinuxOnly: true},
			"funcd":              {IsLinuxOnly: true, HasAgentState: true},
			"import":             {IsLinuxOnly: true},
			"import func": {EmptyFlags: []cli.EmptyFlag{
				{Name: "network", Effect: "the token works from any address; specify a network"},
				{Name: "only", Effect: "all machines are imported; specify a pattern"},
			}},
		},
	}
}

func buildCommands(base *cli.App) []*cobra.Command {
	a := &app{App: base}
	return []*cobra.Command{a.importCmd()}
}

// listNames returns the programs of Func.
func listNames() []cli.Name {
	return []cli.Name{
		{Name: funcName, Root: wrapRoot((*app).funcLineRoot), Words: funcWords, RunsInLoops: true},
		{Name: funcdName, Root: wrapRoot((*app).funcdRoot)},
		{Name: funcBuildMap, Root: wrapRoot((*app).funcRoot)},
		{Name: funcTransmit, Root: wrapRoot((*app).transmitRoot), RunsInLoops: true},
		{Name: funcInventory, Root: wrapRoot((*app).inventoryRoot)},
		{Name: funcCreateModule, Root: wrapRoot((*app).funcCreateRoot)},
		{Name: funcGrep, Root: wrapRoot((*app).funcGrepRoot)},
		{Name: funcGroupName, Root: wrapRoot((*app).funcGroupRoot)},
		{Name: funcDownHosts, Root: wrapRoot((*app).downHostsRoot)},
		{Name: funcFindUser, Root: wrapRoot((*app).findUserRoot)},
		{Name: funcPsCompare, Root: wrapRoot((*app).psCompareRoot)},
		{Name: funcListVMs, Root: wrapRoot((*app).listVMsRoot)},
		{Name: funcMyName, Root: wrapRoot((*app).myNameRoot)},
		{Name: funcCommand, Root: wrapRoot((*app).funcCommandRoot)},
		{Name: certmasterCA, Root: wrapRoot((*app).certmasterRoot)},
		{Name: certmasterRequest, Root: wrapRoot((*app).requestRoot)},
	}
}

// app adds the commands of this package to a run of the program.
type app struct {
	*cli.App
	toldHints sync.Map // toldHints is a set. One command may send many orders at once.
}

// selectNewHints returns the hints of a target that this run has not printed yet.
func (a *app) selectNewHints(r client.Resolved) (hints []string) {
	for _, hint := range r.Hints {
		if _, isTold := a.toldHints.LoadOrStore(hint, true); !isTold {
			hints = append(hints, hint)
		}
	}
	return hints
}

// wrapRoot adapts a method of app to cli.Name.Root.
func wrapRoot(root func(*app) *cobra.Command) func(*cli.App) *cobra.Command {
	return func(a *cli.App) *cobra.Command { return root(&app{App: a}) }
}
