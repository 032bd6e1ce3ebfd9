package minion

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// RunAsInit is for process 1 of a container, which inherits all orphans. It runs this program again as its
// child, forwards signals to it and reaps orphans. It returns the child's exit status, or 128 plus the
// number of the signal that killed it.
//
// The agent cannot do the reaping itself: a wait for any child would take the exit status of its commands.
func RunAsInit() (int, error) {
	self, err := os.Executable()
	if err != nil { // no /proc
		if self, err = exec.LookPath(os.Args[0]); err != nil {
			return 0, fmt.Errorf("find the path of this executable: %w", err)
		}
	}
	signals := make(chan os.Signal, 8) // room for each signal below, and for a second SIGTERM
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2)
	defer signal.Stop(signals)
	exits := make(chan os.Signal, 1) // one pending SIGCHLD stands for any number of children
	signal.Notify(exits, syscall.SIGCHLD)
	defer signal.Stop(exits)
	// In a session of its own, the child does not get a terminal's Ctrl-C twice.
	child, err := syscall.ForkExec(self, os.Args, &syscall.ProcAttr{ //nolint:gosec // this program, with its own arguments
		Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return 0, fmt.Errorf("start %s as a child of PID 1: %w", self, err)
	}
	for {
		select {
		case sig := <-signals:
			_ = syscall.Kill(child, sig.(syscall.Signal)) // the child is not reaped yet, so the pid is still its own
		case <-exits:
			if status, ended := reap(child); ended {
				return status, nil
			}
		}
	}
}

// reap waits for the children that have exited, and reports whether child is among them.
func reap(child int) (exit int, ended bool) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case pid <= 0:
			return 0, false
		case pid == child && status.Signaled():
			return 128 + int(status.Signal()), true
		case pid == child:
			return status.ExitStatus(), true
		}
	}
}
