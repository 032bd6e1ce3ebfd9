package fetch

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Two fetches of one file share the name of its part. So a part is written, renamed and removed only under its lock.

var errPartInUse = errors.New("another fetch is writing this file")

// lockPart opens a part. The lock lasts until the file is closed. A file system without locks gives no protection.
func lockPart(dir *os.Root, name string, flag int) (*os.File, error) {
	f, err := dir.OpenFile(name, flag|syscall.O_NONBLOCK, 0o600) // The flag saves package os four calls of fcntl.
	if err != nil {
		return nil, err
	}
	isTaken := errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
	opened, _ := f.Stat() // SameFile is false after an error.
	if named, _ := dir.Lstat(name); isTaken || !os.SameFile(opened, named) {
		f.Close()
		return nil, errPartInUse
	}
	return f, nil
}

// createPart is lockPart for a new part. It replaces one that an earlier fetch has left.
func createPart(dir *os.Root, name string) (*os.File, error) {
	const flag = os.O_RDWR | os.O_CREATE | os.O_EXCL
	f, err := lockPart(dir, name, flag)
	if !errors.Is(err, fs.ErrExist) {
		return f, err
	}
	if err := removePart(dir, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return lockPart(dir, name, flag)
}

func removePart(dir *os.Root, name string) error {
	info, err := dir.Lstat(name)
	if err != nil {
		return err
	}
	for _, flag := range []int{os.O_RDWR, os.O_RDONLY} { // NFS locks only the first, and a whole part has its final mode.
		if !info.Mode().IsRegular() {
			break
		}
		if f, err := lockPart(dir, name, flag); err == nil {
			return errors.Join(dir.Remove(name), f.Close())
		} else if !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return dir.Remove(name)
}
