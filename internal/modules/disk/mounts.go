package disk

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"dominion/internal/sys/mountinfo"
	"dominion/internal/text/truncate"
)

const maxPoints = 20 // mount points of one device

// mountPoints maps "major:minor" to the places where that block device is mounted. swaps is the text of
// /proc/swaps. number is deviceNumber; tests use their own.
func mountPoints(sys *os.Root, mounts []mountinfo.Mount, swaps string, number func(file string) string) map[string][]string {
	where := map[string][]string{}
	members := btrfsMembers(sys)
	add := func(device, point string) {
		point = truncate.Bytes(point, maxText)
		if list := where[device]; device != "" && len(list) < maxPoints && !slices.Contains(list, point) {
			where[device] = append(list, point)
		}
	}
	for _, m := range mounts {
		device := m.Device
		if strings.HasPrefix(device, "0:") { // btrfs has device numbers of its own, and names one of its disks
			device = number(m.Source)
		}
		add(device, m.Point)
		for _, member := range members[device] {
			add(member, m.Point)
		}
	}
	for line := range strings.Lines(swaps) {
		if f := strings.Fields(line); len(f) > 1 && f[1] == "partition" {
			add(number(mountinfo.Unescape(f[0])), "[SWAP]")
		}
	}
	return where
}

// btrfsMembers maps each device of a mounted btrfs to all devices of that file system.
func btrfsMembers(sys *os.Root) map[string][]string {
	members := map[string][]string{}
	ids, _ := names(sys, "fs/btrfs") // without the list, only the device that the mount names is shown
	for _, id := range ids {
		dir := "fs/btrfs/" + id + "/devices"
		devices, _ := names(sys, dir)
		for i, name := range devices {
			devices[i] = source{sys, dir + "/" + name}.text("dev")
		}
		for _, device := range devices {
			members[device] = devices
		}
	}
	delete(members, "")
	return members
}

// deviceNumber returns "major:minor" of a block device below /dev, or "". It touches no other path, which
// could be on a file system that hangs.
func deviceNumber(file string) string {
	var st unix.Stat_t
	if !strings.HasPrefix(file, "/dev/") || unix.Stat(file, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return ""
	}
	return strconv.Itoa(int(unix.Major(uint64(st.Rdev)))) + ":" + strconv.Itoa(int(unix.Minor(uint64(st.Rdev))))
}
