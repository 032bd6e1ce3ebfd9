package groupsource

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"dominion/internal/sys/linux"
)

const (
	maxOutput = 16 << 20 // bytes of an answer
	maxError  = 2 << 10  // bytes of standard error in an error message
	waitDelay = time.Second
	noGroup   = 4 // exit status: the group is not known
)

// errLong stops a program that prints too much.
var errLong = fmt.Errorf("the program printed more than %d MiB", maxOutput>>20)

// bounded keeps the first most bytes that are written. It calls over, if set, when more arrive.
type bounded struct {
	buf  bytes.Buffer
	most int
	over func()
}

func (b *bounded) Write(p []byte) (int, error) {
	room := b.most - b.buf.Len()
	b.buf.Write(p[:min(room, len(p))])
	if len(p) > room && b.over != nil {
		b.over()
	}
	return len(p), nil
}

// run runs a program and returns its output.
func (s *Sources) run(ctx context.Context, file string, args ...string) ([]byte, error) {
	late := fmt.Errorf("the program did not finish within %s", s.opt.Timeout)
	ctx, stop := context.WithTimeoutCause(ctx, s.opt.Timeout, late)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	out := &bounded{most: maxOutput, over: func() { cancel(errLong) }}
	errs := &bounded{most: maxError}
	cmd := exec.CommandContext(ctx, file, args...) //nolint:gosec // running what the administrator put there is what this is for; see key
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"}
	cmd.Dir = "/"
	cmd.Stdout, cmd.Stderr = out, errs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = waitDelay
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", file, err)
	}
	// Kill the process group before reaping the program: until then its pid cannot be reused.
	linux.AwaitExit(cmd.Process.Pid)
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the group may be empty
	err := cmd.Wait()
	said := ""
	if text := strings.Join(strings.Fields(strings.ToValidUTF8(errs.buf.String(), "?")), " "); text != "" {
		said = ": " + text
	}
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil && err != nil:
		return nil, fmt.Errorf("%w%s", context.Cause(ctx), said)
	case out.buf.Len() == maxOutput:
		return nil, errLong
	case exited && exit.ExitCode() == noGroup:
		return nil, fmt.Errorf("%w%s", ErrNoGroup, said)
	case err != nil:
		return nil, fmt.Errorf("%s ended with %w%s", file, err, said)
	}
	return out.buf.Bytes(), nil
}
