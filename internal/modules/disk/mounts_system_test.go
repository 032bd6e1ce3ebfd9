//go:build system

package disk

import (
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// lsblk is the oracle for a btrfs over two disks, with a subvolume, and an ext4 on top of it. It shows the
// mounts of a btrfs on only one of the disks.
func TestBtrfsAgainstLsblk(t *testing.T) {
	dir := mounted(t)
	kinds, _ := os.ReadFile("/proc/filesystems")
	_, noLoop := os.Stat("/dev/loop-control")
	if _, err := exec.LookPath("mkfs.btrfs"); err != nil || noLoop != nil || !strings.Contains(string(kinds), "btrfs") {
		t.Skipf("SKIPPED %s: it needs loop devices, btrfs in the kernel, and mkfs.btrfs (Debian: btrfs-progs)", t.Name())
	}
	must(t, unix.Mount("", dir, "", unix.MS_REMOUNT, "size=512m"))
	// A loop device that is in use at losetup -d goes away with its last mount.
	out, err := exec.Command("sh", "-ec", `cd "$0"; mkdir top sub ext; truncate -s 128M a b
		mkfs.btrfs -q a b >/dev/null
		trap 'losetup -d $a $b' EXIT
		a=$(losetup --show -f a); b=$(losetup --show -f b)
		mount -o device=$b $a top; btrfs -q subvolume create top/home; mount -o subvol=home $a sub
		mkfs.ext4 -q top/image 2M >/dev/null; mount -o loop top/image ext
		echo $a $b $(findmnt -no SOURCE "$0/ext")`, dir).CombinedOutput()
	disks := strings.Fields(string(out))
	if err != nil || len(disks) != 3 {
		t.Fatalf("%v: %s", err, out)
	}
	got, err := devices(t.Context(), nil, devicesIn{})
	must(t, err)
	for i, disk := range disks {
		same := [][]string{disks[:2], disks[:2], disks[2:]}[i]
		out, err := exec.Command("lsblk", append([]string{"-no", "MOUNTPOINTS"}, same...)...).Output()
		must(t, err)
		want := slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
		at := slices.IndexFunc(got.Devices, func(d Device) bool { return d.Name == path.Base(disk) })
		if at < 0 || len(want) != len(same) || !slices.Equal(slices.Sorted(slices.Values(got.Devices[at].Mounts)), want) {
			t.Errorf("devices = %+v; want %s on %q", got, disk, want)
		}
	}
}
