package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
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
	test2json, err := newGoCommand(ctx, "tool", "-n", "test2json").Output()
	if err != nil {
		return fmt.Errorf("find test2json: %w", err)
	}

	cores := runtime.GOMAXPROCS(0)
	run := func(j job, place string) *outcome {
		cmd := newJobCommand(ctx, strings.TrimSpace(string(test2json)), paths[j.binary], j, cores)
		o := collectOutcome(j.title(), cmd, r.recordEvent)
		o.requireResults(j.tests)
		r.showProgress(o.verdict(), j.title()+" "+place, o.wall.Seconds())
		return o
	}

	timedOut := make([]*outcome, len(jobs))
	schedule(ctx, len(jobs), cores, newIdleMeter(), func(i int) {
		o := run(jobs[i], fmt.Sprintf("[%d/%d]", i+1, len(jobs)))
		if jobs[i].tests[0].tier != unitTier && o.onlyTimedOut() {
			timedOut[i] = o
		} else if ctx.Err() == nil {
			r.addOutcome(o)
		}
	})

	for i, first := range timedOut {
		if first != nil && ctx.Err() == nil {
			r.addRepetition(first)
			r.addOutcome(run(jobs[i], "[again, alone]"))
		}
	}
	return nil
}

func newJobCommand(ctx context.Context, test2json, program string, j job, cores int) *exec.Cmd {
	var names []string
	for _, t := range j.tests {
		names = append(names, t.name)
	}

	//nolint:gosec // Go has just built both programs.
	cmd := exec.CommandContext(ctx, test2json, "-t", "-p", "dominion/"+j.dir,
		"env", "--default-signal=INT,QUIT", program, // test2json ignores them, and tests would inherit that.
		"-test.v=test2json", "-test.paniconexit0", "-test.timeout=25m",
		fmt.Sprint("-test.parallel=", max(2, cores)), "-test.run=^("+strings.Join(names, "|")+")$")
	cmd.Dir = j.dir

	// test2json passes no signal on, so the whole group of processes gets it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	return cmd
}
