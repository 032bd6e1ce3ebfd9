package place

import (
	"os"

	"golang.org/x/sys/unix"

	"dominion/internal/sys/linux"
)

// Mount identifies a mount, even a bind mount of the same file system. A subvolume of Btrfs counts as one too.
type Mount struct{ id, device uint64 }

// MountOf returns the mount of an open directory.
func MountOf(dir *os.Root) (m Mount, _ error) {
	here := &Place{Dir: dir, Base: ".", path: dir.Name()}
	err := here.dirfd(func(fd int) (err error) {
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return err
		}
		m.device = uint64(st.Dev)
		m.id, err = linux.MountID(fd)
		return err
	})
	if err != nil {
		return Mount{}, here.fault("stat", err)
	}
	return m, nil
}

// IsMountPoint reports whether a file or a directory is mounted at p.
func (p *Place) IsMountPoint() (bool, error) {
	var outer, inner uint64
	err := p.dirfd(func(dir int) error {
		fd, err := linux.OpenEntry(dir, p.Base)
		if err != nil {
			return err
		}
		defer unix.Close(fd) //nolint:errcheck // It only names the entry.

		if outer, err = linux.MountID(dir); err != nil {
			return err
		}
		inner, err = linux.MountID(fd)
		return err
	})
	if err != nil {
		return false, p.fault("stat", err)
	}
	return inner != outer, nil
}
