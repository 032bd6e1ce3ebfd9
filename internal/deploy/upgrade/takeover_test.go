package upgrade

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// idleAgent returns the replacement of an agent that holds files, and logs to the file "log". The agent is a child
// of the test, so a replacement sends it no signal; the test does that.
func idleAgent(t *testing.T, files ...*os.File) (*replacement, *exec.Cmd) {
	t.Helper()
	agent := installAgent(t)
	log, err := os.Create(filepath.Join(agent.Dir, "log"))
	must(t, err)
	defer log.Close()
	cmd := exec.Command("sleep", "600")
	cmd.Stderr, cmd.ExtraFiles = log, files
	must(t, cmd.Start())
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	agent.PID = cmd.Process.Pid
	trial, err := lock(agent)
	must(t, err)
	t.Cleanup(trial.Discard)
	return &replacement{Trial: trial, settings: Settings{State: agent.Dir}}, cmd
}

func TestTakeoverWaitsForOtherJobs(t *testing.T) {
	const leaves = 1100 * time.Millisecond
	errLeft, two := errors.New("the operator has left"), []string{MethodRun, "package.install"}
	for _, tt := range []struct {
		name, want  string
		methods     []string
		wait, after time.Duration
	}{
		{"no job", "this job is not in the agent's journal", nil, time.Minute, 0},
		{"a long job", "after 1s: package.install (job", two, time.Second, time.Second},
		{"a cancellation", errLeft.Error(), two, time.Minute, leaves},
		{"an agent that runs on", errLeft.Error(), []string{MethodRun}, time.Minute, leaves},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, _ := idleAgent(t)
			startJobs(t, r.agent.Dir, tt.methods...)
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithTimeoutCause(t.Context(), leaves, errLeft)
				defer stop()
				began := time.Now()
				_, err := r.freezeWhenIdle(ctx, Patience{Wait: tt.wait})
				if err == nil || !strings.Contains(err.Error(), tt.want) || time.Since(began) != tt.after {
					t.Errorf("it ends with %v after %s; want %q after %s", err, time.Since(began), tt.want, tt.after)
				}
			})
		})
	}
}

func TestJobThatStartsBeforeTheAgentFreezesIsNotCutOff(t *testing.T) {
	r, _ := idleAgent(t)
	startJobs(t, r.agent.Dir, MethodRun)
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		go func() {
			_, err := r.freezeWhenIdle(t.Context(), Patience{})
			ended <- err
		}()
		synctest.Wait()
		startJobs(t, r.agent.Dir, "package.install")
		must(t, syscall.Kill(r.agent.PID, syscall.SIGSTOP))
		// The bubble's clock stands still during a system call, so a slow stop cannot use up the time.
		_, err := syscall.Wait4(r.agent.PID, nil, syscall.WUNTRACED, nil)
		must(t, err)
		if err := <-ended; err == nil || !strings.Contains(err.Error(), "package.install (job") {
			t.Errorf("freezeWhenIdle = %v; want it to name the new job", err)
		}
	})
}

func TestWatchdogIsNotAddedWithoutACopyOfTheOldProgram(t *testing.T) {
	r, _ := idleAgent(t)
	write(t, r.agent.Dir, "settings", "{}")
	r.agent.Env, r.old = command(t, "", "sh").Env, sumOf("another program")
	if err := r.addWatchdog(t.Context()); err == nil || !strings.Contains(err.Error(), "does not match the digest") {
		t.Errorf("addWatchdog = %v; want it to refuse the copy", err)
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
