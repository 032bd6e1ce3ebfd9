// Package process starts and stops programs for methods, without a shell.
//
// A program gets its own process group and environment, and inherits no variable from the agent. All its
// output goes to the live reader, if there is one, and a slow reader slows the program down. The beginning
// of the output is kept for the result; the rest is only counted.
//
// When ctx ends, the process group gets SIGTERM and, after a grace period, SIGKILL. If the agent can
// create a cgroup (version 2) for each call, processes that left the group get both signals too. Only a
// process that moved to another cgroup, as root can, survives. Without a cgroup, a program of the agent has the
// variable DOMINION_RUN, and processes that left the group but kept the variable get SIGKILL.
//
// If the agent dies, its next process kills the programs that were running: see [Tracker].
//
// If a program exits by itself, its background processes keep running unless Command.Whole is set. Their
// later output is not kept. Under systemd they move to a scope unit, so that they outlive the agent's
// service.
//
// Most methods need only Find and Output:
//
//	file, err := process.Find("getent")
//	…
//	out, err := process.Output(ctx, env, file, "passwd", "--", name)
package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/login"
	"dominion/module"
)

// Runner holds the settings for running programs.
type Runner struct {
	Grace  time.Duration          // between SIGTERM and SIGKILL
	Cancel time.Duration          // the same after a cancellation, when the operator is waiting
	Idle   time.Duration          // read timeout for a pipe that stays open after the program has exited
	Cgroup func() (string, error) // returns the parent of the programs' cgroups; nil: no cgroups
}

// System is the Runner that methods use; tests use shorter times. It is never modified. A cancellation
// must finish within 2 s on a reachable fleet, so Cancel is shorter than that.
var System = Runner{Grace: 5 * time.Second, Cancel: 1500 * time.Millisecond, Idle: 200 * time.Millisecond, Cgroup: Cgroup}

// Command is a program to run.
type Command struct {
	Path       string              // Required: absolute path of the file; not looked up in PATH
	Args       []string            // Required: the arguments, with the program's name first
	Env        []string            // the whole environment, KEY=VALUE; nil: none
	Dir        string              // Required: the working directory, absolute
	Credential *syscall.Credential // the user to run as; nil: the agent's user
	Stdin      []byte              // empty: /dev/null
	Files      []*os.File          // Files become the descriptors from 3 on. The caller closes them.
	Login      *login.Settings     // These are the user's limits. With nil the program has the agent's.

	// Live output; nil: none. A Write may block, but must return when ctx ends. The two writers may be
	// called concurrently.
	Stdout, Stderr io.Writer
	// Limits of the output that is kept, in bytes of JSON (module.Limit).
	KeepStdout, KeepStderr int

	// Whole sends SIGKILL to all remaining processes when the first one exits. Without a cgroup they are
	// found by the environment variable DOMINION_RUN, so a process that unsets it is missed.
	Whole bool
	// DiscardLater lets background processes write to their output after the call. Without it they get
	// SIGPIPE.
	DiscardLater bool
	// Memory limits the private memory of each process (RLIMIT_DATA), in bytes. Allocations beyond it
	// fail. Zero inherits the agent's limit.
	Memory uint64

	Job call.JobID // names the cgroup
}

// Result is the outcome of a program.
type Result struct {
	Exit           int          // the exit status; 128 plus the signal's number if it was killed
	Signal         string       // the signal that killed it, such as SIGKILL; empty: none did
	Stdout, Stderr module.Limit // the output that was kept
}

// how describes how the program ended.
func (r *Result) how() string {
	if r.Signal != "" {
		return "killed by " + r.Signal
	}
	return fmt.Sprintf("exit %d", r.Exit)
}

// ExitError reports that a program ended by itself with a status other than 0.
type ExitError struct {
	Result *Result
}

// Error returns "exit 3" or "killed by SIGSEGV".
func (e *ExitError) Error() string { return e.Result.how() }

// Run runs a program to completion. The result is nil if the program did not start. If ctx ends first, the
// error wraps its cause. A status other than 0 gives an *ExitError. A program that cannot be started gives
// a *call.Error with code Failed.
func (t Runner) Run(ctx context.Context, c Command) (*Result, error) {
	if err := context.Cause(ctx); err != nil {
		return nil, NotStarted(err)
	}
	if s, ok := ctx.Value(simulatorKey{}).(Simulator); ok && s.Plays(c) {
		return s.Run(ctx, c)
	}
	tracker, _ := ctx.Value(trackerKey{}).(*Tracker)
	p, err := t.spawn(&c, tracker)
	if err != nil {
		return nil, err
	}
	stopped := p.wait(ctx)
	if !stopped && !c.Whole {
		p.group.handOver(ctx)
	}
	p.group.release()
	return p.result(ctx, stopped)
}

// NotStarted wraps the cause of a context that ended before a program started.
func NotStarted(cause error) error { return fmt.Errorf("not started: %w", cause) }

// spawn starts a program. The caller must call wait. tracker may be nil.
func (t Runner) spawn(c *Command, tracker *Tracker) (*process, error) {
	for _, s := range append([]string{c.Path, c.Dir}, c.Args...) {
		if strings.ContainsRune(s, 0) {
			return nil, call.Errorf(call.Invalid, "%.60q contains a NUL byte", s)
		}
	}
	p := &process{
		Runner: t, isWhole: c.Whole, tracker: tracker,
		cmd: &exec.Cmd{
			Path: c.Path, Args: c.Args, Env: append([]string{}, c.Env...), Dir: c.Dir, // nil would be the agent's environment
			SysProcAttr: &syscall.SysProcAttr{Setpgid: true, Credential: c.Credential},
			ExtraFiles:  c.Files,
		},
		exited: make(chan struct{}), drain: make(chan struct{}), copied: make(chan struct{}),
	}
	p.out.Max, p.err.Max, p.memory = c.KeepStdout, c.KeepStderr, c.Memory
	p.discardLater, p.login = c.DiscardLater, c.Login
	if c.Whole {
		p.addMark()
	}
	if err := p.start(c); err != nil {
		tracker.remove(p.tag)
		return nil, call.Errorf(call.Failed, "start %s: %s", c.Path, notStartable(c.Path, err))
	}
	return p, nil
}

// notStartable explains why a program did not start. For a script, the kernel's "no such file" can refer
// to the interpreter.
func notStartable(file string, err error) string {
	why := fileop.Cause(err).Error()
	switch {
	case errors.Is(err, unix.ENOEXEC):
		return why + "; a script must begin with #! and the path of its interpreter"
	case errors.Is(err, fs.ErrNotExist):
		if name := interpreter(file); name != "" {
			if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) {
				return fmt.Sprintf("its interpreter %q is missing", name)
			}
		}
	}
	return why
}

// interpreter returns the program in a script's #! line (execve(2)), or "" for any other file.
func interpreter(file string) string {
	f, err := os.Open(file)
	if err != nil {
		return ""
	}
	defer f.Close()
	head := make([]byte, 256)
	n, _ := io.ReadFull(f, head) // a short read is normal; an unreadable file counts as no script
	line, _, _ := strings.Cut(string(head[:n]), "\n")
	name, ok := strings.CutPrefix(line, "#!")
	if name = strings.TrimLeft(name, " \t"); !ok || name == "" {
		return ""
	}
	return name[:strings.IndexAny(name+" ", " \t")]
}
