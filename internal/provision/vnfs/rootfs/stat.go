package rootfs

import (
	"archive/tar"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// An Inode identifies a file that may have several names.
type Inode struct{ Device, Number uint64 }

// ErrSocket is the error of Stat for a socket, which belongs to a process and not to an image.
var ErrSocket = errors.New("the file is a socket")

// Stat describes the file of that name in an open directory, without following a link. The entry has no Name.
func Stat(dir *os.File, name string) (*Entry, Inode, error) {
	var st unix.Stat_t
	if err := unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return nil, Inode{}, err
	}
	e := &Entry{Mode: uint32(st.Mode) & 0o7777, UID: int(st.Uid), GID: int(st.Gid), ModTime: time.Unix(st.Mtim.Unix())}
	var err error
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		e.Type, e.Size = tar.TypeReg, st.Size
	case unix.S_IFDIR:
		e.Type = tar.TypeDir
	case unix.S_IFLNK:
		e.Type = tar.TypeSymlink
		e.Link, err = readlink(dir, name)
	case unix.S_IFCHR:
		e.Type = tar.TypeChar
	case unix.S_IFBLK:
		e.Type = tar.TypeBlock
	case unix.S_IFIFO:
		e.Type = tar.TypeFifo
	default:
		err = ErrSocket
	}
	if e.isDevice() {
		e.Major, e.Minor = unix.Major(uint64(st.Rdev)), unix.Minor(uint64(st.Rdev))
	}
	if err == nil {
		err = e.readAttrs(dir.Name() + "/" + name)
	}
	// A file that has all its blocks stays so, even where the file system reports unwritten ones as holes.
	if e.Data = whole(e.Size); err == nil && e.Size > pageSize && st.Blocks*512 < e.Size {
		err = e.findHoles(dir, name)
	}
	return e, Inode{uint64(st.Dev), st.Ino}, err
}

func readlink(dir *os.File, name string) (string, error) {
	buf := make([]byte, MaxPath+1)
	n, err := unix.Readlinkat(int(dir.Fd()), name, buf)
	if err != nil {
		return "", err
	}
	return string(buf[:n]), nil
}

// OpenAt opens a file or directory in an open directory. It follows no link, and does not wait for a pipe.
func OpenAt(dir *os.File, name string, flags int) (*os.File, error) {
	flags |= unix.O_NOFOLLOW | unix.O_CLOEXEC | unix.O_NONBLOCK
	for {
		fd, err := unix.Openat(int(dir.Fd()), name, flags, 0o600)
		if err == nil {
			return os.NewFile(uintptr(fd), dir.Name()+"/"+name), nil
		}
		if !errors.Is(err, unix.EINTR) {
			return nil, err
		}
	}
}

func (e *Entry) findHoles(dir *os.File, name string) error {
	f, err := OpenAt(dir, name, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	e.Data = dataExtents(int(f.Fd()), e.Size)
	e.Sparse = e.Holes() > 0
	return nil
}

func (e *Entry) readAttrs(file string) error {
	window := windows.Get().(*window)
	defer windows.Put(window)
	buf := window[:64<<10] // the most that Linux allows
	n, err := unix.Llistxattr(file, buf)
	if errors.Is(err, unix.ENOTSUP) || err == nil && n == 0 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list the file's extended attributes: %w", err)
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(buf[:n]), "\x00"), "\x00") {
		n, err := unix.Lgetxattr(file, name, buf)
		if errors.Is(err, unix.ENODATA) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read the extended attribute %q: %w", name, err)
		}
		e.setAttr(name, string(buf[:n]))
	}
	return e.normalize()
}
