package inventory

import (
	"encoding/binary"
	"syscall"

	"dominion/internal/sys/linux"
)

// A StatFunc returns the state of a file, following links. After an error the state is zero.
type StatFunc func(path string) syscall.Stat_t

// StatNow is the StatFunc that asks the file system.
func StatNow(path string) (st syscall.Stat_t) {
	_ = syscall.Stat(path, &st)
	return st
}

// StampFiles returns a text that changes with each of the files. A missing file counts too.
func StampFiles(stat StatFunc, paths ...string) string {
	stamp := make([]byte, 0, 24*len(paths))
	for _, path := range paths {
		st := stat(path)
		stamp = AppendStamp(stamp, &st)
	}
	return string(stamp)
}

// AppendStamp appends the stamp of one file. It uses the change time, which programs cannot set back.
func AppendStamp(stamp []byte, st *syscall.Stat_t) []byte {
	for _, n := range [...]uint64{st.Ino, uint64(st.Size), uint64(linux.ChangeTime(st).UnixNano())} {
		stamp = binary.LittleEndian.AppendUint64(stamp, n)
	}
	return stamp
}
