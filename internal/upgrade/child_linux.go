package upgrade

import "syscall"

// childAttributes makes a program on trial end with its watchdog. In a process group of its own, it does
// not get a terminal's Ctrl-C twice.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
