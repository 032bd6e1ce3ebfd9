package login

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"dominion/internal/sys/linux"
)

// Limits belong to a whole process, and Go runs no code of ours between fork and exec. So the agent starts its own
// program once more, under the name helperName. That process applies the settings, becomes the user, and then the
// user's program.
const (
	helperName = "dominion-login"
	ownProgram = "/proc/self/exe"
	requestFD  = 3
	failureFD  = 4 // The helper writes an errno here if the program does not start.
)

// hasHelper is set by Main. The program of a test does not call Main, and must not be started as the helper.
var hasHelper atomic.Bool

// request is what the helper needs. The strings are bytes, because JSON would change those that are not UTF-8.
type request struct {
	Settings
	Path, Dir  []byte
	Args, Env  [][]byte
	Credential *syscall.Credential
}

// Main returns false at once, unless this process is the helper. The helper returns only if its program has not
// started. Call it first in main.
func Main() (failed bool) {
	if os.Args[0] != helperName {
		hasHelper.Store(true)
		return false
	}
	runtime.LockOSThread() // Some settings belong to the thread that calls exec.
	unix.CloseOnExec(requestFD)
	unix.CloseOnExec(failureFD)
	var r request
	err := json.NewDecoder(os.NewFile(requestFD, "request")).Decode(&r)
	if err == nil {
		err = r.execute()
	}
	errno, _ := errors.AsType[syscall.Errno](err)
	_, _ = unix.Write(failureFD, []byte{byte(cmp.Or(errno, unix.EINVAL))}) // It fails only if the agent is gone.
	return true
}

// Start is cmd.Start with the settings applied; s may be nil. cmd needs SysProcAttr, and has no ExtraFiles.
func (s *Settings) Start(cmd *exec.Cmd) error {
	if s == nil {
		return cmd.Start()
	}
	if _, err := os.Stat(ownProgram); err != nil || !hasHelper.Load() {
		if len(s.Limits) > 0 {
			fmt.Fprintf(cmd.Stderr, "dominion: limits.conf is not applied, because the agent cannot run %s\n",
				ownProgram)
		}
		return cmd.Start()
	}
	theirRequest, requests, err := os.Pipe()
	if err != nil {
		return err
	}
	defer requests.Close()
	failures, theirFailure, err := os.Pipe()
	if err != nil {
		theirRequest.Close()
		return err
	}
	defer failures.Close()
	wanted, attr := *cmd, *cmd.SysProcAttr
	attr.Credential = nil
	cmd.Path, cmd.Args, cmd.Env, cmd.Dir = ownProgram, []string{helperName}, []string{}, "/"
	cmd.SysProcAttr, cmd.ExtraFiles = &attr, []*os.File{theirRequest, theirFailure}
	err = cmd.Start()
	theirRequest.Close()
	theirFailure.Close()
	if cmd.Path, cmd.SysProcAttr = wanted.Path, wanted.SysProcAttr; err != nil {
		return err
	}
	toBytes := func(s string) []byte { return []byte(s) }
	err = json.NewEncoder(requests).Encode(request{
		Settings: *s, Path: []byte(wanted.Path), Dir: []byte(wanted.Dir), Credential: wanted.SysProcAttr.Credential,
		Args: convert(wanted.Args, toBytes), Env: convert(wanted.Env, toBytes),
	})
	if errno, _ := io.ReadAll(failures); len(errno) > 0 { // A successful exec closes the pipe.
		err = syscall.Errno(errno[0])
	}
	if err != nil {
		_ = cmd.Wait() // The error is known.
	}
	return err
}

func convert[From, To any](all []From, f func(From) To) []To {
	out := make([]To, len(all))
	for i, one := range all {
		out[i] = f(one)
	}
	return out
}

// execute replaces the helper by the program. It returns only errors.
func (r *request) execute() error {
	toString := func(b []byte) string { return string(b) }
	args, env := convert(r.Args, toString), convert(r.Env, toString)
	// A kernel without audit lacks the file, and a login user that is set may be final.
	_ = os.WriteFile("/proc/thread-self/loginuid", strconv.AppendUint(nil, uint64(r.UID), 10), 0o600)
	if r.Warning != "" {
		fmt.Fprintln(os.Stderr, "dominion:", r.Warning)
	}
	unix.Umask(r.Umask)
	for _, l := range r.Limits {
		warn(l.Item, l.apply())
	}
	if r.Priority != nil {
		warn("priority", unix.Setpriority(unix.PRIO_PROCESS, 0, *r.Priority))
	}
	if r.NoNewPrivs {
		if err := linux.ForbidNewPrivileges(); err != nil {
			return err
		}
	}
	if c := r.Credential; c != nil {
		if err := syscall.Setgroups(convert(c.Groups, func(gid uint32) int { return int(gid) })); err != nil {
			return err
		}
		if err := syscall.Setgid(int(c.Gid)); err != nil {
			return err
		}
		if err := syscall.Setuid(int(c.Uid)); err != nil {
			return err
		}
	}
	if err := os.Chdir(string(r.Dir)); err != nil {
		return err
	}
	return syscall.Exec(string(r.Path), args, env) //nolint:gosec // running the order's program is the purpose
}

// warn tells the user of a setting that the kernel refuses. A shell with other limits is better than none.
func warn(item string, err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "dominion: cannot fully apply %s from limits.conf: %v\n", item, err)
	}
}

// apply sets the limit. An agent that may not raise the hard limit gets as close as it can, and returns the error.
func (l Limit) apply() error {
	number := resources[l.Item].number
	var now syscall.Rlimit
	if err := syscall.Getrlimit(number, &now); err != nil {
		return err
	}
	if l.Item == "nofile" { // Go has raised this soft limit at the helper's start. A login has the usual one.
		now.Cur = 1024
	}
	soft, hard := *cmp.Or(l.Soft, &now.Cur), *cmp.Or(l.Hard, &now.Max)
	err := syscall.Setrlimit(number, &syscall.Rlimit{Cur: min(soft, hard), Max: hard})
	if hard = min(hard, now.Max); err != nil {
		_ = syscall.Setrlimit(number, &syscall.Rlimit{Cur: min(soft, hard), Max: hard}) // The first error says more.
	}
	return err
}
