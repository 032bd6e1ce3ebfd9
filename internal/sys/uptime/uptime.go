// Package uptime finds when the kernel has started.
package uptime

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"
)

// ReadBootTime reads btime below the mount point of proc(5).
func ReadBootTime(mountPoint string) (time.Time, error) {
	var stat procfs.Stat
	proc, err := procfs.NewFS(mountPoint)
	if err == nil {
		stat, err = proc.Stat()
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("read the boot time: %w", err)
	}
	return time.Unix(int64(stat.BootTime), 0).UTC(), nil
}
