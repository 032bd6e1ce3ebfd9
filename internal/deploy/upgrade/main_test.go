package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/work/journal"
)

// TestMain lets this program play the parts that need a process of their own, because they
// execute another program or collect children.
func TestMain(m *testing.M) {
	switch args := append(os.Args, "", ""); args[1] {
	case "watch":
		dir, _ := os.Getwd()
		agent := Process{Program: args[2], Dir: dir, Args: []string{"dominion", "minion"}}
		quiet := func(string) *slog.Logger { return slog.New(slog.DiscardHandler) }
		fmt.Println("returned", Watch(context.Background(), agent, WatchOptions{Log: quiet, Stderr: io.Discard}))
	case "reap":
		ReapInherited()
		for err := error(nil); err == nil; time.Sleep(time.Millisecond) {
			_, err = os.Stat("/proc/" + args[2])
		}
	default:
		os.Exit(m.Run())
	}
}

// command returns a command that knows this program as $TESTS, and ends if it hangs.
func command(t *testing.T, dir, program string, args ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	ctx, stop := context.WithTimeout(t.Context(), wait.Patience)
	t.Cleanup(stop)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.WaitDelay = dir, wait.Patience
	cmd.Env = append(os.Environ(), "TESTS="+self, "GORACE=atexit_sleep_ms=0")
	return cmd
}

func write(t *testing.T, dir, name, content string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o700))
}

// startJobs makes a journal in which one job of each method runs, and returns the first job.
func startJobs(t *testing.T, state string, methods ...string) (first call.JobID) {
	t.Helper()
	j, err := journal.Open(filepath.Join(state, "journal"), journal.Options{})
	must(t, err)
	for _, method := range methods {
		now := time.Now()
		job := call.NewJobID(now)
		must(t, errors.Join(j.Receive(job, now.Add(time.Hour), "dc1", method, now), j.Start(job)))
		first = cmp.Or(first, job)
	}
	must(t, j.Close())
	return first
}

// This test is not parallel. A child that another test has just forked would keep its program busy.
func TestWatchdogBecomesTheProgramThatPassed(t *testing.T) {
	agent := installAgent(t)
	beginTrial(t, agent, onTrial(reportsSession))
	out, err := command(t, agent.Dir, "sh", "-c", `exec "$TESTS" watch "$0"`, agent.Program).CombinedOutput()
	if err != nil || string(out) != "v2\n" {
		t.Errorf("the watchdog ends with %v after %q; want the words of the new program", err, out)
	}
}

func TestEndedProcessCannotBeDescribed(t *testing.T) {
	t.Parallel()
	gone := Process{PID: -1}
	_, errProcess := ProcessOf(gone.PID)
	_, errDigest := gone.Digest()
	if !errors.Is(errProcess, fs.ErrNotExist) || !errors.Is(errDigest, fs.ErrNotExist) {
		t.Errorf("ProcessOf = %v, Digest = %v; want that the process does not exist", errProcess, errDigest)
	}
}
