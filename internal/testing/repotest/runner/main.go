// Runner runs tests for the Makefile, from the top of the repository. tools/testrun.sh starts it.
//
//	runner NAME ARGUMENT...   one go test with these arguments
//	runner quick ARGUMENT...  the same with Go's test cache, up to the first failure
//	runner test-system        the system tests, each in a process of its own
//	runner night-PART         a part of make night, likewise
//	runner list               every test with its tier and its part of the night
//
// DOMINION_ONLY limits the last three forms to the tests whose "FILE NAME" matches that expression.
// A run writes the events of go test to .test/NAME.json and its costs to .test/NAME.cpu, and appends to .test/summary.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
)

// errFailed needs no message, because the summary has the details.
var errFailed = errors.New("tests failed")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := dispatch(ctx, os.Args[1:])
	stop()

	if err == nil {
		return
	}
	if !errors.Is(err, errFailed) {
		fmt.Fprintln(os.Stderr, "runner:", err)
	}
	os.Exit(1)
}

func dispatch(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("usage: runner test-system | night-PART | list | NAME ARGUMENT")
	}
	if err := forgetDevelopersFleet(); err != nil {
		return err
	}

	name := args[0]
	if len(args) > 1 {
		return writeReport(ctx, name, func(r *report) error { return runGoTest(ctx, r, args[1:]) })
	}

	only, err := regexp.Compile(os.Getenv("DOMINION_ONLY"))
	if err != nil {
		return fmt.Errorf("read ONLY: %w", err)
	}
	tests, err := findTests(os.DirFS("."))
	if err != nil {
		return err
	}
	tests = slices.DeleteFunc(tests, func(t test) bool { return !only.MatchString(t.String()) })
	if len(tests) == 0 {
		return fmt.Errorf(`no test matches %q; ONLY is a regular expression for "FILE NAME", without ./ or subtests`, only)
	}

	if name == "list" {
		for _, t := range tests {
			fmt.Printf("%-11s %-16s %s\n", t.tier, findNightPart(t), t)
		}
		return nil
	}

	jobs := planJobs(name, tests)
	if len(jobs) == 0 {
		return fmt.Errorf("%s has no test that matches %q; make list-tests shows where each test runs", name, only)
	}
	return writeReport(ctx, name, func(r *report) error { return runJobs(ctx, r, jobs) })
}

// forgetDevelopersFleet unsets the variables that would lead a test's commands and daemons to the developer's fleet.
func forgetDevelopersFleet() error {
	for _, variable := range []string{"DOMINION_STATE", "DOMINION_CONTEXT"} {
		if err := os.Unsetenv(variable); err != nil {
			return err
		}
	}
	return nil
}

// rareCollections lets compiler and linker collect garbage only at 1 GiB. As variables of go test, these settings
// would reach the tests too.
const rareCollections = "-toolexec=env GOGC=off GOMEMLIMIT=1GiB"

func newGoCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...) //nolint:gosec // The arguments come from the Makefile.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd
}
