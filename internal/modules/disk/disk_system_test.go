//go:build system

package disk

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dominion/internal/sys/mountinfo"
	"dominion/module"
)

// mounted returns this test, alone on its thread, a mount namespace with a tmpfs
// of 1 MiB and 100 inodes.
func mounted(t *testing.T) string {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	runtime.LockOSThread() // never unlocked: the thread ends with the test
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		runtime.UnlockOSThread()
		t.Skipf("SKIPPED a mount namespace of the test's own needs root: %v", err)
	}
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(t, unix.Mount("small", dir, "tmpfs", 0, "size=1m,nr_inodes=100"))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// here reads the mounts of the thread, not of the process.
func here(t *testing.T) []mountinfo.Mount {
	t.Helper()
	b, err := os.ReadFile("/proc/thread-self/mountinfo")
	must(t, err)
	mounts, err := mountinfo.Parse(b)
	must(t, err)
	return mounts
}

func TestUsageOfASmallDisk(t *testing.T) {
	dir := mounted(t)
	must(t, os.WriteFile(dir+"/f", make([]byte, 512<<10), 0o600))
	mounts := here(t)
	at := slices.IndexFunc(mounts, func(m mountinfo.Mount) bool { return m.Point == dir })
	if at < 0 {
		t.Fatal("the mount is not in the table")
	}
	// statfs has to run on this thread, which alone has the mount.
	var s unix.Statfs_t
	must(t, unix.Statfs(dir, &s))
	stat := func(string) (unix.Statfs_t, error) { return s, nil }
	got, err := measure(t.Context(), usageIn{Over: 50}, mounts[at:at+1], stat, time.Minute)
	must(t, err)
	want := Filesystem{
		Mount: dir, Device: "small", Type: "tmpfs", SizeBytes: 1 << 20, UsedBytes: 512 << 10, AvailableBytes: 512 << 10,
		UsedPercent: 50, Inodes: 100, UsedInodes: 2, InodesPercent: 2,
	}
	if len(got.Filesystems) != 1 || got.Filesystems[0] != want {
		t.Errorf("usage %+v; want %+v", got, want)
	}
	if got, err := measure(t.Context(), usageIn{Over: 51}, mounts[at:at+1], stat, time.Minute); err != nil || len(got.Filesystems) != 0 {
		t.Errorf("over 51: %+v, %v", got, err)
	}
	if held, err := mountOfPath(dir+"/f", mounts); err != nil || len(held) != 1 || held[0].Point != dir {
		t.Errorf("the mount of %s/f: %+v, %v", dir, held, err)
	}
}

func TestRealDevices(t *testing.T) {
	tab, err := module.NewTable([]module.Module{Module})
	must(t, err)
	m, _ := tab.Lookup("disk.devices")
	out, err := m.Run(t.Context(), nil, nil)
	must(t, err)
	var got Devices
	must(t, json.Unmarshal(out, &got))
	entries, err := os.ReadDir("/sys/block")
	if err != nil {
		t.Skipf("SKIPPED this machine has no /sys/block: %v", err)
	}
	for _, e := range entries {
		if kind(e.Name()) == "disk" && !slices.ContainsFunc(got.Devices, func(d Device) bool { return d.Name == e.Name() }) {
			t.Errorf("%s is not in %s", e.Name(), out)
		}
	}
}
