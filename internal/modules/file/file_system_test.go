//go:build system

package file

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// Without CAP_FSETID, the kernel silently drops setgid for a foreign group, as FAT drops a whole mode.
func TestIgnoredModeIsAnError(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED giving files away needs root")
	}
	dir := tree(t)
	runtime.LockOSThread() // The thread ends with the test.
	header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	must(t, unix.Capget(&header, &sets[0]))
	sets[0].Effective &^= 1 << unix.CAP_FSETID
	must(t, unix.Capset(&header, &sets[0]))

	const want = "ignored the requested owner or mode"
	mkdir := step{"mkdir", `{"path":"$D/d","group":"54321","mode":"2755"}`, "", want}
	steps(t, dir, mkdir, mkdir,
		step{"write", `{"path":"$D/f","content":"","group":"54321","mode":"2755"}`, "", want},
		step{"chmod", `{"path":"$D/f","mode":"2755"}`, "", want},
	)
}
