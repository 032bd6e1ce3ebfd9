package nodescript

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"dominion/internal/sys/linux"
)

// Limits of one script.
const (
	chunk      = 32 << 10               // bytes read at once
	maxStderr  = 16 << 10               // bytes of its standard error that are kept
	headBytes  = 256                    // of a file that Linux looks at for #! (BINPRM_BUF_SIZE)
	drainTime  = 200 * time.Millisecond // for draining a pipe that another process holds open
	busyTime   = 500 * time.Millisecond // for ETXTBSY to clear: the file is being written, or a fork inherited its writer
	busyTick   = 5 * time.Millisecond
	fallbackSh = "/bin/sh"
)

var (
	errTime   = errors.New("the script timed out")
	errOutput = errors.New("the script's output is too large")
	errHeld   = errors.New("a background process still had the script's output open")
)

// program is one script to be run.
type program struct {
	path  string   // absolute
	args  []string // after the path
	env   []string
	shell string        // replaces #!/bin/sh; empty: /bin/sh
	time  time.Duration // the timeout
	room  int           // bytes that it may print
	spare bool          // its background processes are not killed
}

// output is the result of a program.
type output struct {
	stdout []byte
	stderr []byte
	cut    int // bytes of standard error that were not kept
	err    error
}

// head is the beginning of a script.
type head struct {
	interpreter string // empty: it does not begin with #!
	argument    string // all that follows the interpreter
	binary      bool   // it holds a zero byte
	flaw        string // the editor's format that breaks it, with the remedy; empty: none
}

// parseHead reads the first line as Linux does (execve(2)).
func parseHead(b []byte) head {
	b = b[:min(len(b), headBytes)]
	h := head{binary: bytes.IndexByte(b, 0) >= 0, flaw: textFlaw(b)}
	line, ok := bytes.CutPrefix(b, []byte("#!"))
	if !ok {
		return h
	}
	line, _, _ = bytes.Cut(line, []byte("\n"))
	line, _, _ = bytes.Cut(line, []byte{0})
	text := strings.Trim(string(line), " \t")
	if i := strings.IndexAny(text, " \t"); i >= 0 {
		h.interpreter, h.argument = text[:i], strings.Trim(text[i:], " \t")
	} else {
		h.interpreter = text
	}
	return h
}

// identity is the metadata that reveals a change to a file.
type identity struct {
	dev, ino        uint64
	size            int64
	modified, inode int64
}

func identityOf(info fs.FileInfo) identity {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return identity{}
	}
	return identity{uint64(st.Dev), st.Ino, st.Size, info.ModTime().UnixNano(), linux.ChangeTime(st).UnixNano()} //nolint:unconvert // Dev is narrower on some machines
}

// look reads a script's head, digest and identity before it runs.
func (t *Tree) look(name string) (h head, sum [sha256.Size]byte, id identity, err error) {
	f, info, err := t.open(name)
	if err != nil {
		return h, sum, id, err
	}
	defer f.Close()
	id = identityOf(info)
	first := make([]byte, headBytes)
	n, err := io.ReadFull(f, first)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return h, sum, id, err
	}
	d := sha256.New()
	d.Write(first[:n])
	if n == headBytes {
		if _, err := io.Copy(d, f); err != nil {
			return h, sum, id, err
		}
	}
	d.Sum(sum[:0])
	return parseHead(first[:n]), sum, id, nil
}

// unchanged reports whether a file still has the identity, or at least the digest, that look returned.
func (t *Tree) unchanged(name string, id identity, sum [sha256.Size]byte) bool {
	_, info, err := t.resolve(name)
	if err == nil && identityOf(info) == id {
		return true
	}
	_, now, _, err := t.look(name)
	return err == nil && now == sum
}

// argv returns the command line for a script.
func (p program) argv(h head) []string {
	argv := []string{p.path}
	if h.interpreter == fallbackSh && p.shell != "" {
		argv = []string{p.shell}
		if h.argument != "" {
			argv = append(argv, h.argument)
		}
		argv = append(argv, p.path)
	}
	return append(argv, p.args...)
}

// run runs a script in its own process group. It kills the group on timeout, on too much output, when ctx
// ends, and, unless spare is set, after the script exits. It leaves no goroutine behind.
func (p program) run(ctx context.Context, h head) output {
	r := running{program: p, exited: make(chan struct{}), closed: make(chan struct{}), over: make(chan struct{})}
	if err := r.start(ctx, h); err != nil {
		return output{err: err}
	}
	timer := time.NewTimer(p.time)
	defer timer.Stop()
	why := r.wait(ctx, timer.C)
	return r.end(why)
}

type running struct {
	program
	cmd      *exec.Cmd
	out, err *os.File // the read ends of its standard output and error
	copies   sync.WaitGroup
	exited   chan struct{} // closed when it has exited, before it is reaped
	closed   chan struct{} // closed when its standard output ends
	over     chan struct{} // closed when it printed too much

	stdout []byte // owned by copyOut until closed is closed
	stderr []byte // owned by copyErr until copies is done
	cut    int    // likewise
}

func (r *running) start(ctx context.Context, h head) error {
	var theirs [2]*os.File
	var err error
	if r.out, theirs[0], err = os.Pipe(); err != nil {
		return fmt.Errorf("start the script: %w", err)
	}
	if r.err, theirs[1], err = os.Pipe(); err != nil {
		r.out.Close()
		theirs[0].Close()
		return fmt.Errorf("start the script: %w", err)
	}
	err = r.begin(ctx, h, theirs[0], theirs[1])
	theirs[0].Close()
	theirs[1].Close()
	if err != nil {
		r.out.Close()
		r.err.Close()
		return err
	}
	r.copies.Go(r.copyOut)
	r.copies.Go(r.copyErr)
	r.copies.Go(func() {
		defer close(r.exited)
		// Do not reap it: while its pid is taken, a signal to its group cannot hit another process
		// (waitid(2)).
		const pid, exitedNoWait = 1, syscall.WEXITED | 0x01000000
		for {
			if _, _, e := syscall.Syscall6(syscall.SYS_WAITID, pid, uintptr(r.cmd.Process.Pid), 0, exitedNoWait, 0, 0); e != syscall.EINTR {
				return
			}
		}
	})
	return nil
}

// begin starts the process. It retries on ETXTBSY (see busyTime). Like a shell, it passes a text file that
// is not a program to a shell.
func (r *running) begin(ctx context.Context, h head, stdout, stderr *os.File) error {
	try := func(argv []string) error {
		r.cmd = &exec.Cmd{
			Path: argv[0], Args: argv, Env: r.env, Dir: "/", Stdout: stdout, Stderr: stderr,
			SysProcAttr: &syscall.SysProcAttr{Setpgid: true},
		}
		return r.cmd.Start()
	}
	argv := r.argv(h)
	err := try(argv)
	tick := time.NewTicker(busyTick)
	defer tick.Stop()
	for late := time.After(busyTime); errors.Is(err, syscall.ETXTBSY); err = try(argv) {
		select {
		case <-tick.C:
			continue
		case <-late:
		case <-ctx.Done():
		}
		break
	}
	if errors.Is(err, syscall.ENOEXEC) && !h.binary {
		err = try(append([]string{r.fallback()}, argv...))
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist) && r.cmd.Path != r.path:
		return fmt.Errorf("the shell %q is missing", r.cmd.Path)
	case errors.Is(err, fs.ErrNotExist) && h.interpreter != "":
		return fmt.Errorf("the script's interpreter %q is missing", h.interpreter)
	}
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err
	}
	return fmt.Errorf("start the script: %w", err)
}

func (r *running) fallback() string {
	if r.shell != "" {
		return r.shell
	}
	return fallbackSh
}

func (r *running) copyOut() {
	defer close(r.closed)
	buf := make([]byte, chunk)
	told := false
	for {
		n, err := r.out.Read(buf)
		fits := min(n, r.room-len(r.stdout))
		r.stdout = append(r.stdout, buf[:fits]...)
		if fits < n && !told {
			told = true
			close(r.over)
		}
		if err != nil {
			return
		}
	}
}

func (r *running) copyErr() {
	buf := make([]byte, chunk)
	for {
		n, err := r.err.Read(buf)
		fits := min(n, maxStderr-len(r.stderr))
		r.stderr = append(r.stderr, buf[:fits]...)
		r.cut += n - fits
		if err != nil {
			return
		}
	}
}

// wait returns nil once the script has exited and its output is closed. It returns early with the reason
// if the script has to be killed.
func (r *running) wait(ctx context.Context, late <-chan time.Time) error {
	for _, done := range []chan struct{}{r.exited, r.closed} {
		select {
		case <-done:
		case <-r.over:
			return errOutput
		case <-late:
			if isClosed(r.exited) {
				return errHeld
			}
			return errTime
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if isClosed(r.over) {
		return errOutput
	}
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// end kills the remaining processes, drains the pipes and returns the result.
func (r *running) end(why error) output {
	if why != nil || !r.spare {
		_ = syscall.Kill(-r.cmd.Process.Pid, syscall.SIGKILL) // ESRCH: nothing is left
		_ = syscall.Kill(r.cmd.Process.Pid, syscall.SIGKILL)  // it may have left its group
	}
	<-r.exited
	_ = r.out.SetReadDeadline(time.Now().Add(drainTime)) // a process outside the group may hold them for ever
	_ = r.err.SetReadDeadline(time.Now().Add(drainTime))
	r.copies.Wait()
	r.out.Close()
	r.err.Close()
	_ = r.cmd.Wait() // its status is in ProcessState
	o := output{stdout: r.stdout, stderr: r.stderr, cut: r.cut, err: why}
	if why == nil {
		o.err = statusOf(r.cmd.ProcessState)
	}
	return o
}

// statusOf returns nil for exit status 0.
func statusOf(state *os.ProcessState) error {
	if state == nil {
		return errors.New("the script's exit status is unknown")
	}
	status, ok := state.Sys().(syscall.WaitStatus)
	switch {
	case !ok:
		return errors.New("the script's exit status is unknown")
	case status.Signaled():
		return fmt.Errorf("the script was killed by signal %d (%s)", int(status.Signal()), status.Signal())
	case status.ExitStatus() != 0:
		return fmt.Errorf("the script exited with status %d", status.ExitStatus())
	}
	return nil
}

// closeOnExec keeps child processes from inheriting the files that this process inherited. Files that Go
// opens are close-on-exec already.
func closeOnExec() error {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return fmt.Errorf("list the open files of this process: %w", err)
	}
	for _, e := range entries {
		if fd, err := strconv.Atoi(e.Name()); err == nil && fd > 2 {
			syscall.CloseOnExec(fd)
		}
	}
	return nil
}
