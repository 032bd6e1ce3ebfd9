package process

import (
	"crypto/rand"
	"encoding/hex"
	"syscall"

	"dominion/internal/sys/linux"
)

// addMark gives the program a unique environment variable that tags its processes, unless it has one.
func (p *process) addMark() {
	if p.mark != "" {
		return
	}
	id := make([]byte, 16)
	rand.Read(id) // never fails (crypto/rand since Go 1.24)
	p.mark = "DOMINION_RUN=" + hex.EncodeToString(id)
	p.cmd.Env = append(p.cmd.Env, p.mark)
}

// limitMemory limits the memory of a program that has just started, and of its later children. It only guards
// against bugs, since root can lift the limit.
func (p *process) limitMemory() {
	if p.memory > 0 {
		_ = linux.LimitData(p.cmd.Process.Pid, p.memory) // it may have exited
	}
}

// killRemaining kills the remaining processes of a program that was stopped, or has Command.Whole. The program is
// not reaped yet, so its process group id cannot have been reused.
func (p *process) killRemaining() {
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
	if p.group != nil {
		p.group.kill()
	} else if p.mark != "" {
		killLeftovers(programs{p.mark: {}})
	}
}
