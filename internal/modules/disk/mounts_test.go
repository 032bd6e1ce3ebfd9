package disk

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/sys/mountinfo"
)

func TestMountPoints(t *testing.T) {
	sys, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer sys.Close()
	numbers := map[string]string{"/dev/mapper/luks-1": "253:0", "/dev/dm-1": "253:1"}
	got := mountPoints(sys, []mountinfo.Mount{
		{Device: "0:31", Type: "btrfs", Source: "/dev/mapper/luks-1", Point: "/"},
		{Device: "8:1", Type: "ext4", Source: "/dev/root", Point: "/boot"},
		{Device: "0:40", Type: "zfs", Source: "tank/home", Point: "/home"},
	}, "Filename Type Size Used Priority\n/dev/dm-1   partition\t8\t0\t-2\n/swapfile  file\t8\t0\t-3\n", func(file string) string { return numbers[file] })
	if d := cmp.Diff(map[string][]string{"253:0": {"/"}, "8:1": {"/boot"}, "253:1": {"[SWAP]"}}, got); d != "" {
		t.Errorf("mount points (-want +got):\n%s", d)
	}
}
