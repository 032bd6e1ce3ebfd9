//go:build linux

package linux

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// MountID returns the number of the mount through which a descriptor was opened.
func MountID(fd int) (uint64, error) {
	var st unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &st)
	if err == nil && st.Mask&unix.STATX_MNT_ID != 0 {
		return st.Mnt_id, nil
	}
	return readMountID(fd)
}

// readMountID is MountID for kernels before 5.8.
func readMountID(fd int) (uint64, error) {
	text, err := os.ReadFile("/proc/self/fdinfo/" + strconv.Itoa(fd))
	if err != nil {
		return 0, fmt.Errorf("find the file's mount point: %v", err) // It must not look as if the caller's file were missing.
	}
	_, rest, _ := strings.Cut(string(text), "mnt_id:")
	number, _, _ := strings.Cut(rest, "\n")
	return strconv.ParseUint(strings.TrimSpace(number), 10, 64)
}
