package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// runJobs builds and runs the jobs. Afterwards it repeats each system test that only ran out of time, once and alone.
func runJobs(ctx context.Context, r *report, jobs []job) error {
	folder, err := os.MkdirTemp("", "tests")
	if err != nil {
		return err
	}
	defer os.RemoveAll(folder) //nolint:errcheck // tools/testrun.sh removes what remains.

	paths, err := buildTests(ctx, r, jobs, folder)
	if err != nil {
		return err
	}
	// go tool would ignore our compiler flags, and so compile the standard library again.
	test2json := filepath.Join(folder, "test2json")
	if text, err := newGoCommand(ctx, "build", "-o", test2json, "cmd/test2json").CombinedOutput(); err != nil {
		return fmt.Errorf("build test2json: %w\n%s", err, text)
	}

	run := func(j job, place string) *outcome {
		o := runJob(ctx, j, paths[j.binary], test2json, r.recordEvent)
		r.showProgress(o.verdict(), j.title()+" "+place, o.wall.Seconds())
		return o
	}

	timedOut := make([]*outcome, len(jobs))
	var begun atomic.Int64
	schedule(ctx, jobs, runtime.GOMAXPROCS(0), newIdleMeter(), func(i int) {
		o := run(jobs[i], fmt.Sprintf("[%d/%d]", begun.Add(1), len(jobs)))
		if jobs[i].tests[0].tier != unitTier && o.onlyTimedOut() {
			timedOut[i] = o
		} else {
			r.addOutcome(o)
		}
	})

	for i, first := range timedOut {
		switch {
		case first == nil:
		case ctx.Err() != nil:
			r.addOutcome(first)
		default:
			r.addRepetition(first)
			second := run(jobs[i], "[again, alone]")
			second.requirePasses(first.failures())
			r.addOutcome(second)
		}
	}
	return nil
}

// runJob converts the output afterwards. As the test's parent, test2json would hide the signal that killed it, pass no
// signal on, and wait for any child that keeps the output open.
func runJob(ctx context.Context, j job, program, test2json string, observe func(event)) *outcome {
	cmd, began := newJobCommand(ctx, j, program), time.Now()
	output, err := cmd.CombinedOutput()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // Usually the test has left no child.
	}
	if errors.Is(err, exec.ErrWaitDelay) {
		err = errors.New("it left a process that holds its output open")
	}

	//nolint:gosec // Go has just built the program.
	convert := exec.CommandContext(context.WithoutCancel(ctx), test2json, "-t", "-p", "dominion/"+j.dir)
	convert.Stdin = bytes.NewReader(output)
	o := collectOutcome(j.title(), convert, observe)
	o.cost, o.err = measureCost(j.title(), cmd, began), errors.Join(err, o.err)
	o.requireResults(j.tests)
	return o
}

func newJobCommand(ctx context.Context, j job, program string) *exec.Cmd {
	var names []string
	for _, t := range j.tests {
		names = append(names, t.name)
	}

	//nolint:gosec // Go has just built the program.
	cmd := exec.CommandContext(ctx, program, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=25m",
		fmt.Sprint("-test.parallel=", max(2, runtime.GOMAXPROCS(0))), "-test.run=^("+strings.Join(names, "|")+")$")
	cmd.Dir, cmd.WaitDelay = j.dir, outputDelay
	if j.race {
		// In Go 1.26, the timers of a synctest bubble share one context of the race detector, which crashes if two
		// threads run them at once. The detector finds races on one thread too.
		cmd.Args = append(cmd.Args, "-test.cpu=1")
	}

	// An interruption stops the test's children too.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	return cmd
}
