package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/login"
	"dominion/module"
)

const (
	chunk    = 32 << 10 // bytes read at once
	pipeSize = 64 << 10 // bytes that a program can leave in a pipe (pipe(7))

	busyTries = 20 // attempts to start a file that is still open for writing
	busyWait  = 10 * time.Millisecond
)

// process is one running program.
type process struct {
	Runner
	cmd      *exec.Cmd
	login    *login.Settings
	mark     string        // environment variable that tags descendants; empty: it has none
	isWhole  bool          // see Command.Whole
	tracker  *Tracker      // nil: no later process looks for it
	tag      string        // its key in the tracker
	memory   uint64        // RLIMIT_DATA; zero: inherited from the agent
	group    *group        // its cgroup; nil: it has none
	readers  []*os.File    // our ends of its standard output and error
	stdin    *os.File      // our end of its standard input; nil: it has none
	exited   chan struct{} // closed when the program has exited, before it is reaped
	drain    chan struct{} // closed when we stop waiting for more output
	copied   chan struct{} // closed when input and output have been copied
	out, err module.Limit  // each belongs to its copy goroutine until copied is closed

	discardLater bool    // see Command.DiscardLater
	atEOF        [2]bool // for each reader; belongs to its copy goroutine until copied is closed
}

// start starts the program and the goroutines that wait joins.
func (p *process) start(c *Command) error {
	var theirs []*os.File
	closeAll := func(files []*os.File) {
		for _, f := range files {
			f.Close()
		}
	}
	defer func() { closeAll(theirs) }()
	for _, to := range []*io.Writer{&p.cmd.Stdout, &p.cmd.Stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			closeAll(p.readers)
			return err
		}
		p.readers, theirs = append(p.readers, r), append(theirs, w)
		*to = w
	}
	if len(c.Stdin) > 0 {
		r, w, err := os.Pipe()
		if err != nil {
			closeAll(p.readers)
			return err
		}
		p.stdin, theirs = w, append(theirs, r)
		p.cmd.Stdin = r
	}
	if c.Credential != nil {
		for _, pipe := range theirs {
			// Only a pipe's owner can open it again, as /dev/stderr. The descriptors work even if this fails.
			_ = pipe.Chown(int(c.Credential.Uid), -1)
		}
	}
	if err := p.begin(c.Job); err != nil {
		closeAll(p.readers)
		if p.stdin != nil {
			p.stdin.Close()
		}
		return err
	}
	var copies sync.WaitGroup
	copies.Go(func() { p.atEOF[0] = p.copy(p.readers[0], &p.out, c.Stdout) })
	copies.Go(func() { p.atEOF[1] = p.copy(p.readers[1], &p.err, c.Stderr) })
	if p.stdin != nil {
		copies.Go(func() {
			_, _ = p.stdin.Write(c.Stdin) // if the program does not read it, EPIPE or our deadline ends the write
			p.stdin.Close()
		})
	}
	go func() {
		defer close(p.copied)
		copies.Wait()
	}()
	go func() {
		defer close(p.exited)
		// Do not reap: while the pid is taken, a signal to its process group cannot hit an unrelated
		// process.
		linux.AwaitExit(p.cmd.Process.Pid)
	}()
	return nil
}

// begin starts the program and retries on ETXTBSY. A file that was just written can still be open in
// another forked child, until that child calls exec.
func (p *process) begin(job call.JobID) error {
	err := p.try(job)
	for n := 1; errors.Is(err, unix.ETXTBSY) && n < busyTries; n++ {
		time.Sleep(busyWait)
		err = p.try(job)
	}
	return err
}

// try starts the program in its own cgroup if possible, and otherwise without one.
func (p *process) try(job call.JobID) error {
	if g, err := p.newGroup(job); err == nil {
		in := *p.cmd
		attr := *p.cmd.SysProcAttr
		linux.StartInCgroup(&attr, g.file)
		in.SysProcAttr = &attr
		p.track(filepath.Base(g.dir))
		if err := p.login.Start(&in); err == nil {
			p.cmd, p.group = &in, g
			p.limitMemory()
			return nil
		}
		g.release() // nothing has run: an old kernel, seccomp, or an error that the next Start reports
	}
	if p.tracker != nil {
		p.addMark()
		p.track(p.mark)
	}
	plain := *p.cmd // a Cmd can be started only once
	if err := p.login.Start(&plain); err != nil {
		return err
	}
	p.cmd = &plain
	p.limitMemory()
	if pid := plain.Process.Pid; p.tracker != nil { // The program may drop its mark, as env -i does.
		p.tracker.add(p.tag, leader{pid, readStat(pid).Starttime})
	}
	return nil
}

// track lists the program before it starts, because its first action may be to kill the agent.
func (p *process) track(tag string) {
	if p.tag != "" { // An earlier attempt has failed.
		p.tracker.remove(p.tag)
	}
	p.tag = tag
	p.tracker.add(tag, leader{})
}

func (p *process) newGroup(job call.JobID) (*group, error) {
	if p.Cgroup == nil {
		return nil, errors.ErrUnsupported
	}
	home, err := p.Cgroup()
	if err != nil {
		return nil, err
	}
	return newGroup(home, job)
}

// copy reads r until EOF. Once drain is closed, it does not wait for other processes that hold the pipe:
// it reads at most about pipeSize more bytes, and stops when the pipe is idle.
func (p *process) copy(r *os.File, keep *module.Limit, live io.Writer) (atEOF bool) {
	buf := make([]byte, chunk)
	left, patient := pipeSize, true
	for left > 0 {
		draining := await.Closed(p.drain)
		n, err := r.Read(buf)
		_, _ = keep.Write(buf[:n])
		if live != nil && n > 0 {
			if _, err := live.Write(buf[:n]); err != nil {
				live = nil // the reader is gone; the program continues
			}
		}
		if n == chunk && len(buf) == chunk { // The program writes much.
			buf = make([]byte, pipeSize)
		}
		if draining {
			left -= n
		}
		switch {
		case err == nil:
			patient = true
		case patient && errors.Is(err, os.ErrDeadlineExceeded):
			patient = false // the deadline may have passed while the live reader was slow
		default:
			return errors.Is(err, io.EOF)
		}
		if await.Closed(p.drain) {
			_ = r.SetReadDeadline(time.Now().Add(p.Idle))
		}
	}
	return false
}

// wait returns when the program has exited, its output is read and its goroutines are done. It reports
// whether the program was stopped because ctx ended first.
func (p *process) wait(ctx context.Context) (stopped bool) {
	select {
	case <-p.exited:
	case <-ctx.Done():
		if stopped = !await.Closed(p.exited); stopped {
			p.stop(context.Cause(ctx))
			<-p.exited
		}
	}
	if p.isWhole && !stopped {
		p.killRemaining()
	}
	p.tracker.remove(p.tag)
	close(p.drain)
	for _, r := range p.readers {
		_ = r.SetReadDeadline(time.Now().Add(p.Idle)) // wakes a blocked copy
	}
	if p.stdin != nil {
		_ = p.stdin.SetWriteDeadline(time.Now())
	}
	<-p.copied
	for i, r := range p.readers {
		if p.discardLater && !stopped && !p.atEOF[i] {
			p.discard(r)
		}
		r.Close()
	}
	_ = p.cmd.Wait() // the status is in ProcessState
	return stopped
}

// stop terminates the process group and the rest of the call's cgroup. It sends SIGTERM, then SIGKILL.
// SIGKILL comes after the grace period, or as soon as the program has exited, its pipes are closed and the
// cgroup is empty.
func (p *process) stop(cause error) {
	id := p.cmd.Process.Pid
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGCONT} { // a stopped process cannot handle SIGTERM
		_ = syscall.Kill(-id, sig)
		p.group.signal(sig, id)
	}
	wait := p.Grace
	if call.CodeOf(cause) == call.Cancelled {
		wait = p.Cancel
	}
	p.await(time.After(wait))
	p.killRemaining()
}

// await returns when no process of the call is left, or when late fires.
func (p *process) await(late <-chan time.Time) {
	for _, c := range []<-chan struct{}{p.copied, p.exited} {
		select {
		case <-c:
		case <-late:
			return
		}
	}
	tick := time.NewTicker(emptyTick)
	defer tick.Stop()
	for !p.group.empty() {
		select {
		case <-tick.C:
		case <-late:
			return
		}
	}
}

func (p *process) result(ctx context.Context, stopped bool) (*Result, error) {
	r := &Result{Stdout: p.out, Stderr: p.err}
	state := p.cmd.ProcessState
	if state == nil {
		return r, fmt.Errorf("wait for %s: the exit status is not available", p.cmd.Path)
	}
	r.Exit, r.Signal = exitOf(state)
	switch {
	case stopped:
		return r, fmt.Errorf("stopped, %s: %w", r.how(), context.Cause(ctx))
	case r.Exit != 0:
		return r, &ExitError{Result: r}
	}
	return r, nil
}

// exitOf returns the exit status and the signal of a process that has ended, as in Result.
func exitOf(state *os.ProcessState) (exit int, signal string) {
	status := state.Sys().(syscall.WaitStatus)
	if status.Signaled() {
		return 128 + int(status.Signal()), unix.SignalName(status.Signal())
	}
	return status.ExitStatus(), ""
}
