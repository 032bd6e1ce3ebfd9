package diskfree

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// maxInherited bounds InheritReserve, because XFS allocates far ahead of a growing file by itself.
const maxInherited = 1 << 20

// Reserve allocates n bytes behind the end of a file, and leaves its size as it is.
func Reserve(path string, n int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, end, n)
}

// InheritReserve allocates as much behind the end of f as old has behind its own. It fails only for lack of space; old
// should then stay in use, since its reserve is all that is left.
func InheritReserve(f, old *os.File) error {
	var now, before unix.Stat_t
	if unix.Fstat(int(f.Fd()), &now) != nil || unix.Fstat(int(old.Fd()), &before) != nil {
		return nil
	}
	spare := min(before.Blocks*512-before.Size, maxInherited)
	if spare < int64(before.Blksize) { // That is only the rest of the last block.
		return nil
	}

	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, now.Size, spare)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return os.NewSyscallError("fallocate", err)
	}
	return nil
}
