// Package fileop has the file operations that several packages need and package os lacks.
package fileop

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// ReadSmall reads a whole file of a directory into buf, with fewer system calls than package os. It follows no link in
// the name's last component. It returns nil unless the file is regular, is shorter than buf, and has that size and time
// (in nanoseconds) throughout. It reads no file of size 0, because one in /proc may give its bytes only once.
func ReadSmall(dir int, name string, size, mtime int64, buf []byte) []byte {
	if size == 0 || size >= int64(len(buf)) {
		return nil
	}
	fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd) //nolint:errcheck // It was only read.

	isExpected := func() bool {
		var st unix.Stat_t
		isRegular := unix.Fstat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG
		return isRegular && st.Size == size && st.Mtim.Nano() == mtime
	}
	if !isExpected() {
		return nil
	}
	n, _ := unix.Pread(fd, buf, 0) // After an error, n is -1.
	if int64(n) != size || !isExpected() {
		return nil
	}
	return buf[:n]
}

// SyncDir makes the entries of a directory durable. open is os.Open, or the Open of an os.Root.
func SyncDir(open func(string) (*os.File, error), name string) error {
	d, err := open(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Cause returns an error of package os without operation and path, for a message that names the path itself.
func Cause(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return e.Err
	}
	return err
}
