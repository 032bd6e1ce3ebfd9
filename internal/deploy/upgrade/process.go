package upgrade

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"dominion/blob"
	"dominion/internal/sys/await"
	"dominion/internal/sys/linux"
	"dominion/module"
)

// Variable is the environment variable that tells an agent its part in an upgrade.
const Variable = "DOMINION_UPGRADE"

// Values of Variable.
const (
	ModeCheck = "check"
	ModeTrial = "trial " // followed by the job
)

// StepCommand is the hidden command that programs run on each other.
const StepCommand = "upgrade-step"

const answerTime = 30 * time.Second // for a program to print its version or settings

// Process describes a running agent, so that another program can start in the same way.
type Process struct {
	PID       int
	Program   string // path of the installed file
	Dir       string // working directory
	Args, Env []string
}

// ProcessOf reads a process from /proc.
func ProcessOf(pid int) (Process, error) {
	p := Process{PID: pid}
	program, errProgram := os.Readlink(p.proc("exe"))
	dir, errDir := os.Readlink(p.proc("cwd"))
	args, errArgs := os.ReadFile(p.proc("cmdline"))
	env, errEnv := os.ReadFile(p.proc("environ"))
	if err := errors.Join(errProgram, errDir, errArgs, errEnv); err != nil {
		return p, fmt.Errorf("find the agent's program: %w", err)
	}
	split := func(b []byte) []string { return strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00") }
	p.Program, p.Dir = strings.TrimSuffix(program, " (deleted)"), dir
	p.Args, p.Env = withoutStdinToken(split(args)), slices.DeleteFunc(split(env), func(v string) bool { return v == "" })
	return p, nil
}

// withoutStdinToken removes "--token-file -". Standard input has been read, and the agent is enrolled.
func withoutStdinToken(args []string) []string {
	for i := 1; i < len(args); i++ {
		if args[i] == "-" && args[i-1] == "--token-file" {
			return slices.Delete(args, i-1, i+1)
		}
	}
	return slices.DeleteFunc(args, func(a string) bool { return a == "--token-file=-" })
}

func (p Process) proc(name string) string { return filepath.Join("/proc", strconv.Itoa(p.PID), name) }

// ReadInstallTime returns when the file of the running program was last put in place, by whatever means.
func (p Process) ReadInstallTime() (time.Time, error) {
	var st syscall.Stat_t
	err := syscall.Stat(p.proc("exe"), &st)
	return linux.ChangeTime(&st), os.NewSyscallError("stat", err)
}

func (p Process) getenv(name string) string {
	for _, v := range p.Env {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// Digest returns the digest of the running program, which may differ from the installed file.
func (p Process) Digest() (blob.Digest, error) { return digestOf(p.proc("exe")) }

func digestOf(path string) (blob.Digest, error) {
	f, err := os.Open(path)
	if err != nil {
		return blob.Digest{}, err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return blob.Digest(sum.Sum(nil)), err
}

// trialDir returns the directory of this agent's trial. Several agents may share one program.
func (p Process) trialDir() string {
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", p.Args[1:], p.Dir, p.getenv("DOMINION_STATE")))
	return filepath.Join(filepath.Dir(p.Program), fmt.Sprintf(".dominion-upgrade-%x", key[:6]))
}

// command returns another program with the agent's arguments, and Variable set to mode.
func (p Process) command(path, mode string) *exec.Cmd {
	env := slices.DeleteFunc(slices.Clone(p.Env), func(v string) bool { return strings.HasPrefix(v, "NOTIFY_SOCKET=") })
	return &exec.Cmd{Path: path, Args: p.Args, Dir: p.Dir, Env: append(env, Variable+"="+mode)}
}

// output runs a short program and returns its standard output.
func output(ctx context.Context, c *exec.Cmd) ([]byte, error) {
	ctx, stop := context.WithTimeoutCause(ctx, answerTime, fmt.Errorf("no answer within %s", answerTime))
	defer stop()
	for {
		out, said := &module.Limit{Max: 1 << 20}, new(lastWords)
		cmd := exec.CommandContext(ctx, c.Path) //nolint:gosec // the agent's program, or one that an operator signed for
		cmd.Args, cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = c.Args, c.Dir, c.Env, out, said, time.Second
		cmd.SysProcAttr = c.SysProcAttr
		err := cmd.Run()
		switch {
		case errors.Is(err, syscall.ETXTBSY) && await.Sleep(ctx, 10*time.Millisecond) == nil:
			continue // a child that was forked during the download has not closed the file yet
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err != nil:
			return nil, said.explain(err)
		}
		return bytes.TrimSpace(out.Bytes()), nil
	}
}

// maxWords bounds a line that lastWords keeps, in bytes.
const maxWords = 500

// lastWords is a writer that keeps the line which best explains why a program ended.
type lastWords struct {
	line, kept []byte
	panicked   bool // the stack that follows explains nothing
}

// Write implements io.Writer.
func (w *lastWords) Write(b []byte) (int, error) {
	for _, c := range b {
		if c == '\n' {
			w.endLine()
		} else if len(w.line) < maxWords {
			w.line = append(w.line, c)
		}
	}
	return len(b), nil
}

func (w *lastWords) endLine() {
	if len(w.line) > 0 && !w.panicked {
		w.kept = bytes.Clone(w.line)
		w.panicked = bytes.HasPrefix(w.line, []byte("panic: ")) || bytes.HasPrefix(w.line, []byte("fatal error: "))
	}
	w.line = w.line[:0]
}

// explain adds the kept line to the error of a program that has ended.
func (w *lastWords) explain(err error) error {
	if w.endLine(); len(w.kept) == 0 {
		return err
	}
	return fmt.Errorf("%w: %s", err, bytes.ToValidUTF8(w.kept, nil))
}

// ReapInherited waits for the children that this process had before it executed its program, such as a
// package manager whose call was cancelled. Call it before any child is started.
func ReapInherited() {
	list, _ := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/children", os.Getpid())) // without it they stay as zombies
	for _, word := range strings.Fields(string(list)) {
		if pid, err := strconv.Atoi(word); err == nil {
			go func() { _, _ = syscall.Wait4(pid, nil, 0, nil) }() // ends with the child
		}
	}
}
