//go:build system

package mount

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// The program mount is the oracle: an entry of fstab gets the same flags from both.
func TestSameAsMountProgram(t *testing.T) {
	dir := own(t)
	must(t, unix.Mount("top", dir, "tmpfs", 0, "mode=755"))
	s := testMachine(dir)
	if out, err := exec.Command("sh", "-ec", `cd "$0"; mkdir m from; touch file target; mkfs.ext4 -q image 2M`, dir).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED %s: %v (Debian: e2fsprogs): %s", t.Name(), err, out)
	}
	lines := []string{
		"@/from @/m none bind,ro,nosymfollow", "@/from @/m none rbind,users", "@/from @/m none bind,rshared", "@/from @/m none bind,size=1",
		"@/file @/target none bind", "x @/new/deep/er tmpfs X-mount.mkdir",
	}
	for options := range strings.FieldsSeq(`users,exec user,suid,dev exec,user owner,dev user,nouser noatime,strictatime ro,defaults
		user=alice comment=a x-a="b,c",noexec context="a:b:c:s0:c1,c2",nodev X-a.b unbindable`) {
		lines = append(lines, "x @/m tmpfs "+options)
	}
	for name := range flags {
		if !strings.Contains("bind rbind remount", name) {
			lines = append(lines, "x @/m tmpfs "+name)
		}
	}
	if _, err := os.Stat("/dev/loop-control"); err == nil {
		lines = append(lines, "@/image @/m ext4 ro,noatime", "@/image @/m xfs,ext4 ro,loop")
	} else {
		t.Log("SKIPPED images: this machine has no loop devices")
	}
	for _, line := range lines {
		line = strings.ReplaceAll(line, "@", dir)
		must(t, os.WriteFile(s.fstab, []byte(line+" 0 0\n"), 0o644))
		point := strings.Fields(line)[1]
		for _, changes := range []bool{true, false} {
			if got, err := s.mount(t.Context(), nil, mountIn{Path: point}); err != nil || got.Changed != changes {
				t.Errorf("%s: mount = %+v, %v; want changed %t", line, got, err, changes)
			}
		}
		got := unmounted(t, point)
		if out, err := exec.Command("mount", "--no-mtab", "--fstab", s.fstab, point).CombinedOutput(); err != nil {
			t.Logf("%s: this mount program refuses it: %s", line, out)
		} else if want := unmounted(t, point); got != want {
			t.Errorf("%s: mounted with %s; want %s", line, got, want)
		}
	}
}

// unmounted takes a mount away, and returns its type and options.
func unmounted(t *testing.T, point string) string {
	t.Helper()
	m, err := present(point)
	must(t, err)
	if m == nil {
		return "nothing"
	}
	must(t, unix.Unmount(point, 0))
	return m.Type + " " + m.Options + " " + m.Super
}

func TestMountedDeviceIsKnownByItsLabel(t *testing.T) {
	dir := own(t)
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		t.Skip("SKIPPED this machine has no loop devices")
	}
	const script = `cd "$0"; mkdir m; mkfs.ext4 -q -L dominion-test image 2M; mount --no-mtab image m`
	if out, err := exec.Command("sh", "-ec", script, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	for source, isThere := range map[string]bool{"LABEL=dominion-test": true, "LABEL=dominion-other": false} {
		got, err := testMachine(dir).mount(t.Context(), nil, mountIn{Path: dir + "/m", Source: source})
		if got.Changed || (err == nil) != isThere {
			t.Errorf("mount(%s) = %+v, %v; want success: %t", source, got, err, isThere)
		}
	}
}
