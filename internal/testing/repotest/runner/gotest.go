package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
)

// quickRun is the only run that uses Go's test cache, which does not notice what a test's child processes read.
const quickRun = "quick"

// runGoTest leaves building and scheduling to go test. It repeats nothing.
func runGoTest(ctx context.Context, r *report, args []string) error {
	packages, err := countPackages(ctx, args)
	if err != nil {
		return err
	}

	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p := newProgress(os.Stdout, packages)
	watcher.Go(func() { p.reportWhileQuiet(ctx) })

	mode := "-count=1"
	if r.name == quickRun {
		mode = "-failfast"
	}
	flags := []string{"test", "-json", "-vet=off", "-timeout=40m", rareCollections, mode}
	r.addOutcome(collectOutcome("go test", newGoCommand(ctx, append(flags, args...)...), func(e event) {
		r.recordEvent(e)
		p.noteEvent(e)
		if r.name == quickRun && e.Test == "" && e.Action == fail {
			stop() // -failfast alone would still build all other packages.
		}
	}))
	return nil
}

// countPackages returns the number of packages that the arguments of go test name.
func countPackages(ctx context.Context, args []string) (int, error) {
	cmd := newGoCommand(ctx, "list", "-e", "-find")
	cmd.Stderr = os.Stderr
	for _, arg := range args {
		if strings.HasPrefix(arg, "./") || strings.HasPrefix(arg, "dominion/") {
			cmd.Args = append(cmd.Args, arg)
		}
	}

	list, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("list the packages: %w", err)
	}
	return bytes.Count(list, []byte("\n")), nil
}
