//go:build system

package modules_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMount(t *testing.T) {
	m, dir := newMachine(t), private(t)
	runtime.LockOSThread() // never unlocked: the thread ends with the test
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		runtime.UnlockOSThread()
		t.Skipf("SKIPPED a mount namespace of the test's own needs root: %v", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	point := dir + "/m"
	t.Cleanup(func() { _ = unix.Unmount(point, unix.MNT_DETACH) })
	m.gives(t, `false`, "mount.mount", "small", point, "tmpfs")
	m.gives(t, `true`, "mount.mount", "small", point, "tmpfs", "size=1m,noexec", "True")
	m.gives(t, `false`, "mount.mount", "small", point, "tmpfs", "size=1m", true) // the directory is there
	m.gives(t, `false`, "mount.mount", "other", point, "tmpfs")

	kernel, err := os.ReadFile("/proc/thread-self/mounts")
	if err != nil {
		t.Fatal(err)
	}
	list := m.get(t, "mount.list")
	for line := range strings.Lines(string(kernel)) {
		f := strings.Fields(line)
		want, _ := json.Marshal(map[string]string{"device": f[0], "dir": f[1], "type": f[2], "options": f[3]})
		if !has(list, string(want)) && !strings.Contains(line, `\`) {
			t.Errorf("mount.list has no %s", want)
		}
	}
	m.gives(t, fmt.Sprintf(`{"func.minion.modules.mount.list": [{"dir": %q}]}`, point), "mount.grep", " "+strings.ToUpper(point))
	m.gives(t, `{}`, "mount.grep", "no such mount")

	busy := exec.Command("/usr/bin/sleep", "1000")
	busy.Dir = point
	if err := busy.Start(); err != nil {
		t.Fatal(err)
	}
	m.gives(t, `false`, "mount.umount", point)
	m.gives(t, `true`, "mount.umount", point, true)
	if err := busy.Wait(); err == nil || busy.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("who used it ended with %v; want a SIGKILL", err)
	}
	m.gives(t, `true`, "mount.umount", point, true)
	if has(m.get(t, "mount.inventory", false), point) {
		t.Error("it is still mounted")
	}
}

func TestNetstatListsAListener(t *testing.T) {
	if _, err := os.Stat("/usr/bin/netstat"); err != nil {
		t.Skip("SKIPPED networktest.netstat: netstat is not installed (Debian: net-tools)")
	}
	m, port := newMachine(t), listenOnLoopback(t)
	lines := m.get(t, "networktest.netstat", "-n", "-t", "-l").([]any)
	if len(lines) < 3 || lines[len(lines)-1] != "" || !strings.Contains(fmt.Sprint(lines), "127.0.0.1:"+port) {
		t.Errorf("netstat wrote %q", lines)
	}
}
