// Bench runs the benchmarks of some packages, prints their tables, and writes what users compare into a page.
// make bench and make bench-scale call it.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"dominion/internal/testing/fleettest/budget"
)

type options struct {
	prefix, page, only string
	trial              bool
	packages           []string
}

func main() {
	var opt options
	flag.StringVar(&opt.prefix, "prefix", "TestBench", "the beginning of the benchmarks' names")
	flag.StringVar(&opt.page, "page", "docs/reference/performance.md", "the page that gets the tables")
	flag.StringVar(&opt.only, "only", "", "run the benchmarks that this matches after the prefix, and write no page")
	flag.BoolVar(&opt.trial, "trial", false, "use tiny sizes, and write no page")
	flag.Parse()
	opt.packages = flag.Args()

	if err := run(context.Background(), opt); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, opt options) error {
	began := time.Now()
	r := newResults(os.Stdout)
	err := runBenchmarks(ctx, opt, r)
	machine := describeMachine(ctx, began)
	report := machine + r.formatTables()
	fmt.Printf("\n%s\n%d benchmarks took %s.\n", report, r.finished, time.Since(began).Round(time.Second))
	return publish(opt, r.formatPageTables(opt.prefix)+"\n## The run\n\n"+machine, errors.Join(r.check(), err))
}

// publish writes the report into the page, but only that of a whole run at full size without a failure.
func publish(opt options, report string, failure error) error {
	if failure != nil {
		return fmt.Errorf("%s is unchanged:\n%w", opt.page, failure)
	}
	if opt.trial || opt.only != "" {
		fmt.Printf("%s is unchanged; only a whole run at full size writes it.\n", opt.page)
		return nil
	}

	if err := writePage(opt.page, report); err != nil {
		return fmt.Errorf("write %s: %w", opt.page, err)
	}
	fmt.Printf("%s has the rows for users now.\n", opt.page)
	return nil
}

func runBenchmarks(ctx context.Context, opt options, r *results) error {
	pattern, trial := "^"+opt.prefix, ""
	if opt.only != "" {
		pattern += "(" + opt.only + ")$"
	}
	if opt.trial {
		trial = "1"
	}

	// Compiling uses all cores. After that, -p 1 keeps the linker and other packages away from a measurement.
	fmt.Println("Compiling the benchmarks.")
	compile := newGoCommand(ctx, opt, "list", "-export", "-test", "-f={{/* nothing */}}")
	if out, err := compile.CombinedOutput(); err != nil {
		return fmt.Errorf("compile: %w\n%s", err, bytes.TrimSpace(out))
	}

	test := newGoCommand(ctx, opt, "test", "-json", "-vet=off", "-p=1", "-count=1", "-timeout=90m", "-run="+pattern)
	test.Env, test.Stderr = append(os.Environ(), budget.TrialVariable+"="+trial), os.Stderr
	events, err := test.StdoutPipe()
	if err != nil {
		return err
	}
	if err := test.Start(); err != nil {
		return err
	}
	err = r.read(events)
	events.Close() // After an error, go test must not wait for a reader.
	return errors.Join(err, test.Wait())
}

func newGoCommand(ctx context.Context, opt options, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "go", slices.Concat(args, []string{"-tags=bench,system"}, opt.packages)...)
}
