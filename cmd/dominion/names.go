package main

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"dominion/internal/provision/provisiond"
)

// otherName is a name of a program that this one is as well, when it is called by that
// name.
type otherName struct {
	name string
	// program runs it with its own options and exit codes. nil: root says how.
	program func(ctx context.Context, name string, words []string) int
	// root makes its command line. nil: program does.
	root func(*app) *cobra.Command
	// words puts the words of its command line into the order that cobra wants. nil: they
	// have it.
	words func(root *cobra.Command, words []string) []string
	// inner says that no administrator calls it, so dominion links leaves it out.
	inner bool
}

// otherNames is all of them. What is called by any other name is dominion.
func otherNames() []otherName {
	return []otherName{
		{name: funcName, root: (*app).funcLineRoot, words: funcWords},
		{name: funcdName, root: (*app).funcdRoot},
		{name: funcBuildMap, root: (*app).funcRoot},
		{name: funcTransmit, root: (*app).transmitRoot},
		{name: funcInventory, root: (*app).inventoryRoot},
		{name: funcCreateModule, root: (*app).funcCreateRoot},
		{name: funcGrep, root: (*app).funcGrepRoot},
		{name: funcGroupName, root: (*app).funcGroupRoot},
		{name: funcDownHosts, root: (*app).downHostsRoot},
		{name: funcFindUser, root: (*app).findUserRoot},
		{name: funcPsCompare, root: (*app).psCompareRoot},
		{name: funcListVMs, root: (*app).listVMsRoot},
		{name: funcMyName, root: (*app).myNameRoot},
		{name: funcCommand, root: (*app).funcCommandRoot},
		{name: certmasterCA, root: (*app).certmasterRoot},
		{name: certmasterRequest, root: (*app).requestRoot},
		{name: provisiond.Name, program: runProvisiond},
		{name: provisiond.Getfile, program: runProvisiond, inner: true},
		{name: perceusName, root: (*app).perceusRoot},
	}
}

// nameOf finds the entry of a name; one without a name when there is none.
func nameOf(name string) otherName {
	for _, n := range otherNames() {
		if n.name == name {
			return n
		}
	}
	return otherName{}
}

// runName runs the program under one of its names and gives the exit code.
func runName(ctx context.Context, name string, words []string) int {
	if n := nameOf(name); n.program != nil { // it has options and exit codes of its own
		return n.program(ctx, name, words)
	}
	a := newApp(os.Stdin, os.Stdout, os.Stderr, os.Getenv)
	a.name = name
	return a.main(ctx, words)
}
