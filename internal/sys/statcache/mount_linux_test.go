//go:build system

package statcache

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// A mount causes no event of inotify. The test runs itself again, in a mount namespace of its own.
func TestMountOverAWatchedFolderIsNoticed(t *testing.T) {
	const variable = "DOMINION_TEST_IN_NAMESPACE"
	if os.Getenv(variable) == "" {
		cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}

	dir, c := t.TempDir(), newCache(t)
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Stat(file)

	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	c.Refresh()
	checkStat(t, c, file, "mount")

	if err := syscall.Unmount(dir, 0); err != nil {
		t.Fatal(err)
	}
	c.Refresh()
	checkStat(t, c, file, "umount")
}
