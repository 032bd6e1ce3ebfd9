package upgrade

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/blob"
	"dominion/call"
)

const oldProgram = "the old program"

// script returns a program that runs one of three pieces of shell: for its version, its settings, or its trial.
func script(version, check, trial string) string {
	return "#!/bin/sh\ncase $" + Variable + " in\n'') " + version + " ;;\ncheck) " + check + " ;;\n*) " + trial +
		" ;;\nesac\n"
}

// onTrial returns a program that passes the checks of Prepare.
func onTrial(trial string) string { return script("echo v2", "echo {}", trial) }

const reportsSession = "echo >&3"

func sumOf(program string) blob.Digest { return sha256.Sum256([]byte(program)) }

func fromText(program string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, program)
		return err
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// installAgent describes an agent whose program is a file of its own. Its working directory is its state directory.
func installAgent(t *testing.T) Process {
	t.Helper()
	if _, err := os.Stat("/proc/self"); err != nil {
		t.Skip("SKIPPED: an upgrade needs Linux")
	}
	agent := Process{
		Program: filepath.Join(t.TempDir(), "dominion"), Dir: filepath.Join(t.TempDir(), "state"),
		Args: []string{"dominion", "minion"},
	}
	must(t, errors.Join(os.WriteFile(agent.Program, []byte(oldProgram), 0o700), os.Mkdir(agent.Dir, 0o700)))
	return agent
}

func wantInstalled(t *testing.T, agent Process, program string) {
	t.Helper()
	if got, err := os.ReadFile(agent.Program); err != nil || string(got) != program {
		t.Errorf("the installed program is %q, %v; want %q", got, err, program)
	}
}

func TestPrepareRefusesBadProgramsAndLeavesNothing(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, program, want string
		fetch               func(io.Writer) error // If it is nil, the program arrives.
	}{
		{"other bytes", onTrial(":"), "does not match the digest in the order", fromText(onTrial("true"))},
		{"a broken download", onTrial(":"), "download the new program: EOF", func(io.Writer) error { return io.EOF }},
		{"no version", script(":", "echo {}", ":"), "did not print a valid version", nil},
		{"an endless version", script("printf %0501d 0", "echo {}", ":"), "did not print a valid version", nil},
		{"a crash", script("echo no libc >&2; exit 1", "echo {}", ":"), "run here: exit status 1: no libc", nil},
		{"an unsupported release", script("echo 0.6.0", "echo {}", ":"), "version 0.6.0, but 0.7.0 or later", nil},
		{"an unknown key", script("echo v2", "echo bad key >&2; exit 2", ":"), "configuration: exit status 2: bad key", nil},
		{"no settings", script("echo v2", "echo hello", ":"), "rejects the configuration", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			agent := installAgent(t)
			if tt.fetch == nil {
				tt.fetch = fromText(tt.program)
			}
			_, err := Prepare(t.Context(), agent, sumOf(tt.program), tt.fetch)
			if err == nil || !strings.Contains(err.Error(), tt.want) || Pending(agent) {
				t.Errorf("Prepare = %v, and pending is %t; want %q and no trial", err, Pending(agent), tt.want)
			}
			wantInstalled(t, agent, oldProgram)
		})
	}
}

func TestPrepareAcceptsSupportedReleases(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"0.6.0+300.g9862f20", "0.7.0", "devel"} {
		program := script("echo "+version, "echo {}", ":")
		trial, err := Prepare(t.Context(), installAgent(t), sumOf(program), fromText(program))
		if err != nil {
			t.Fatalf("Prepare of version %s = %v", version, err)
		}
		trial.Discard()
	}
}

func TestTrialRefusesALinkInPlaceOfItsDirectory(t *testing.T) {
	t.Parallel()
	agent := installAgent(t)
	must(t, os.Symlink(agent.Dir, agent.trialDir()))
	if _, err := lock(agent); err == nil || !strings.Contains(err.Error(), "is not a directory") {
		t.Errorf("lock = %v; want it to refuse the link", err)
	}
}

func TestOpenTrialKeepsOthersOut(t *testing.T) {
	t.Parallel()
	agent := installAgent(t)
	trial, err := lock(agent)
	must(t, err)
	defer trial.Discard()
	if _, err := Prepare(t.Context(), agent, sumOf(""), fromText("")); !errors.Is(err, ErrBusy) {
		t.Errorf("Prepare = %v; want %v", err, ErrBusy)
	}
	if err := Watch(t.Context(), agent, WatchOptions{}); !errors.Is(err, ErrBusy) {
		t.Errorf("Watch = %v; want %v", err, ErrBusy)
	}
}

// The tests that begin a trial are not parallel. A child that another test has just forked would share the lock.

// beginTrial makes the agent's next start a trial of program.
func beginTrial(t *testing.T, agent Process, program string) call.JobID {
	t.Helper()
	trial, err := Prepare(t.Context(), agent, sumOf(program), fromText(program))
	must(t, err)
	job := call.NewJobID(time.Now())
	must(t, trial.Begin(job, Settings{State: agent.Dir}, "v1", sumOf(oldProgram)))
	return job
}

// openWatchdog opens a pending trial as Watch does. Watch itself would end by executing the installed program.
func openWatchdog(t *testing.T, agent Process) *watchdog {
	t.Helper()
	trial, err := lock(agent)
	must(t, err)
	trial.plan, err = readPlan(agent)
	must(t, err)
	return &watchdog{Trial: trial, log: slog.New(slog.DiscardHandler), opt: WatchOptions{Stderr: io.Discard}}
}

func TestWatchdogInstallsOnlyAProgramThatConnected(t *testing.T) {
	const foreign, count = "a package's program", "echo >>runs; "
	replace := func(w *watchdog) { must(t, os.WriteFile(w.agent.Program, []byte(foreign), 0o700)) }
	for _, tt := range []struct {
		name, trial string
		before      func(*watchdog)
		runs        int
		failure     string
		installed   string // If it is empty, the new program is installed.
	}{
		{name: "a session", trial: reportsSession, runs: 1},
		{
			name: "no session", trial: "echo bye >&2",
			runs: maxCrashes, failure: "exited 3 times: exit status 0: bye", installed: oldProgram,
		},
		{
			name: "a crash after the session", trial: reportsSession + "; exit 7",
			runs: maxCrashes, failure: "exited 3 times: exit status 7", installed: oldProgram,
		},
		{
			name: "a failure before a reboot", trial: reportsSession, before: func(w *watchdog) { w.plan.Failure = "earlier" },
			failure: "earlier", installed: oldProgram,
		},
		{name: "installed before a reboot", trial: "exit 1", before: func(w *watchdog) { must(t, w.installNew()) }},
		{
			name: "replaced before the trial", trial: reportsSession, before: replace,
			failure: errReplaced.Error(), installed: foreign,
		},
		{
			name: "replaced during the trial", trial: `printf %s "` + foreign + `" >"${0%/*}/../dominion"; ` + reportsSession,
			runs: 1, failure: errReplaced.Error(), installed: foreign,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			agent, program := installAgent(t), onTrial(count+tt.trial)
			must(t, Outcome{Installed: "an earlier job"}.save(agent.Dir))
			job := beginTrial(t, agent, program).String()
			w := openWatchdog(t, agent)
			if tt.before != nil {
				tt.before(w)
			}
			w.finish(w.decide(t.Context()))

			lastInstalled := "an earlier job"
			if tt.installed == "" {
				tt.installed, lastInstalled = program, job
			}
			wantInstalled(t, agent, tt.installed)
			if Pending(agent) {
				t.Error("the trial is still pending")
			}
			if runs, _ := os.ReadFile(filepath.Join(agent.Dir, "runs")); len(runs) != tt.runs {
				t.Errorf("the new program ran %d times; want %d", len(runs), tt.runs)
			}
			o := LastOutcome(agent.Dir)
			if o.Job != job || o.Installed != lastInstalled || o.To != "v2" || !strings.Contains(o.Error, tt.failure) {
				t.Errorf("the outcome is %+v; want the error %q", o, tt.failure)
			}
			if result, err := o.Result(); result.Changed != (tt.failure == "") || result.Changed != (err == nil) {
				t.Errorf("Result = %+v, %v", result, err)
			}
		})
	}
}

func TestInterruptedTrialStaysPending(t *testing.T) {
	agent := installAgent(t)
	beginTrial(t, agent, onTrial("exit 1"))
	ctx, stop := context.WithCancel(t.Context())
	stop()
	quiet := func(string) *slog.Logger { return slog.New(slog.DiscardHandler) }
	must(t, Watch(ctx, agent, WatchOptions{Log: quiet, Stderr: io.Discard}))
	if p, err := readPlan(agent); err != nil || p.Failure != "" || LastOutcome(agent.Dir) != (Outcome{}) {
		t.Errorf("the plan is %+v, %v; want it without an outcome", p, err)
	}
}

func TestTrialWithoutAGoodPlanIsDiscarded(t *testing.T) {
	for plan, logged := range map[string]bool{"": false, "{": true} {
		agent := installAgent(t)
		must(t, os.Mkdir(agent.trialDir(), 0o700))
		if plan != "" {
			must(t, os.WriteFile(filepath.Join(agent.trialDir(), filePlan), []byte(plan), 0o600))
		}
		var log strings.Builder
		logTo := func(string) *slog.Logger { return slog.New(slog.NewTextHandler(&log, nil)) }
		must(t, Watch(t.Context(), agent, WatchOptions{Log: logTo}))
		if Pending(agent) || strings.Contains(log.String(), "ignoring a pending upgrade") != logged {
			t.Errorf("with the plan %q, pending is %t, and the log has %q", plan, Pending(agent), &log)
		}
	}
}
