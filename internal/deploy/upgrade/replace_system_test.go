//go:build system

package upgrade

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/call"
)

// needNoSystemd keeps a test from moving its processes out of the service that runs the tests.
func needNoSystemd(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		t.Skip("SKIPPED: a takeover would involve this machine's systemd")
	}
}

// shellAgent installs a copy of the shell as an agent whose only job runs Replace. The shell takes its first argument
// for a script, so each of the agent's commands is a file in its directory.
func shellAgent(t *testing.T) (agent Process, cmd *exec.Cmd, job call.JobID) {
	t.Helper()
	needNoSystemd(t)
	agent = installAgent(t)
	shell, err := os.ReadFile("/bin/sh")
	must(t, err)
	write(t, filepath.Dir(agent.Program), "dominion", string(shell))
	settings, err := json.Marshal(Settings{State: agent.Dir})
	must(t, err)
	write(t, agent.Dir, "settings", string(settings))
	write(t, agent.Dir, "new", onTrial(":"))
	write(t, agent.Dir, "version", "echo dominion v1")
	write(t, agent.Dir, StepCommand, "echo v1")
	for _, name := range []string{"minion", "overlord"} {
		write(t, agent.Dir, name, "rm "+name+`; "$TESTS" replace new; echo the agent goes on`)
	}
	cmd = command(t, agent.Dir, agent.Program)
	cmd.Args = []string{"dominion", "minion"}
	agent.Env = cmd.Env
	return agent, cmd, startJobs(t, agent.Dir, MethodRun)
}

func TestRefusedReplacementLeavesTheAgentRunning(t *testing.T) {
	file := func(name, content string) func(*exec.Cmd) {
		return func(agent *exec.Cmd) { write(t, agent.Dir, name, content) }
	}
	later := Outcome{Installed: call.NewJobID(time.Now().Add(time.Hour)).String()}
	for _, tt := range []struct {
		name, want string
		change     func(agent *exec.Cmd)
	}{
		{"a sub-overlord", ErrOverlord.Error(), func(c *exec.Cmd) { c.Args[1] = "overlord" }},
		{"an agent on trial", ErrBusy.Error(), func(c *exec.Cmd) { c.Env = append(c.Env, Variable+"="+ModeTrial) }},
		{"another parent", "must be started by an agent", file("version", "echo bash 5")},
		{"the same program", "{Changed:false Version:v1 Previous:} <nil>", func(c *exec.Cmd) {
			path := filepath.Join(c.Dir, "new")
			must(t, errors.Join(os.Remove(path), os.Symlink(c.Path, path)))
		}},
		{"a broken program", "the new program does not run here", file("new", "#!/bin/sh\nexit 1")},
		{"a broken configuration", "the agent would fail to restart", file("settings", "{")},
		{"a damaged journal", "read journal", file("journal/journal", "")},
		{"another job", "other jobs still run", func(c *exec.Cmd) { startJobs(t, c.Dir, "package.install") }},
		{"an order that was held back", "is older than job", func(c *exec.Cmd) { must(t, later.save(c.Dir)) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			agent, cmd, _ := shellAgent(t)
			tt.change(cmd)
			out, err := cmd.CombinedOutput()
			if said := string(out); err != nil || !strings.Contains(said, tt.want) || Pending(agent) {
				t.Errorf("the agent ends with %v after %q, pending %t; want %q", err, said, Pending(agent), tt.want)
			}
		})
	}
}

func TestReplacementKillsTheAgentAndLeavesATrial(t *testing.T) {
	for _, released := range []bool{false, true} {
		agent, cmd, job := shellAgent(t)
		old, err := digestOf(agent.Program)
		must(t, err)
		installed := old
		if released {
			must(t, os.Remove(filepath.Join(agent.Dir, StepCommand)))
			installed, err = Process{PID: os.Getpid()}.Digest()
			must(t, err)
		}
		output, input, err := os.Pipe()
		must(t, err)
		cmd.Stdout, cmd.Stderr = input, input
		must(t, errors.Join(cmd.Start(), input.Close()))
		if err := cmd.Wait(); err == nil || err.Error() != "signal: killed" {
			t.Errorf("released %t: the agent ends with %v; want it killed", released, err)
		}
		p, err := readPlan(agent)
		if err != nil || p.Job != job.String() || p.From != "v1" || p.To != "v2" || p.Released != released {
			t.Errorf("released %t: the plan is %+v, %v", released, p, err)
		}
		now, _ := digestOf(agent.Program)
		kept, _ := digestOf(filepath.Join(agent.trialDir(), fileOld))
		if now != installed || p.Installed != installed || (kept == old) != released {
			t.Errorf("released %t: installed is %s, and kept is %s; the old program is %s", released, now, kept, old)
		}
		// The command waits for a watchdog until the trial is over.
		must(t, os.RemoveAll(agent.trialDir()))
		if out, _ := io.ReadAll(output); !strings.Contains(string(out), "{Changed:true Version: Previous:} <nil>") {
			t.Errorf("released %t: the command says %q", released, out)
		}
		output.Close()
	}
}

func TestChildrenOfTheFormerProgramAreCollected(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		t.Skip("SKIPPED: this kernel lists no children")
	}
	// The child outlasts the shell, which would collect it otherwise.
	cmd := command(t, "", "sh", "-c", `sleep 0.1 & exec "$TESTS" reap $!`)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the child stays a zombie: %v, %s", err, out)
	}
}
