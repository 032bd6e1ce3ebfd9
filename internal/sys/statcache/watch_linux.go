package statcache

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// The events that matter in a folder on the way to a file, and at the file itself.
const (
	entryEvents = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE
	fileEvents  = entryEvents | unix.IN_MODIFY | unix.IN_ATTRIB | unix.IN_CLOSE_WRITE | unix.IN_MOVE_SELF
)

// watchPath resolves a path as the kernel does, and watches each folder before it looks into it. It returns the causes
// that can change the result of stat, and false if it could not watch them all.
func (c *Cache) watchPath(path string) (causes []cause, ok bool) {
	if !filepath.IsAbs(path) {
		return nil, false
	}

	at, names := "/", strings.Split(path, "/")
	for len(names) > 0 {
		name := names[0]
		if names = names[1:]; name == "" || name == "." || name == ".." {
			at = filepath.Join(at, name) // It has no links, so its text tells its parent.
			continue
		}

		watch, ok := c.addWatch(at, entryEvents)
		if !ok || len(causes) == maxSteps {
			return nil, false
		}
		causes = append(causes, cause{watch, name})

		next := filepath.Join(at, name)
		info, err := os.Lstat(next)
		switch {
		case err != nil:
			return causes, isMissing(err)
		case info.IsDir() || info.Mode().IsRegular():
			at = next
			continue
		case info.Mode().Type() != fs.ModeSymlink: // A device or a pipe has an event for each write.
			return nil, false
		}

		target, err := os.Readlink(next)
		if err != nil {
			return nil, false
		}
		if names = append(strings.Split(target, "/"), names...); filepath.IsAbs(target) {
			at = "/"
		}
	}

	watch, ok := c.addWatch(at, fileEvents)
	return append(causes, cause{watch, ""}), ok
}

// addWatch adds events to the watch of a file or folder.
func (c *Cache) addWatch(path string, events uint32) (watch int32, ok bool) {
	raw, err := c.events.SyscallConn()
	if err != nil || !isOnLocalDisk(path) {
		return 0, false
	}
	err = raw.Control(func(fd uintptr) {
		n, err := unix.InotifyAddWatch(int(fd), path, events|unix.IN_MASK_ADD|unix.IN_DONT_FOLLOW)
		watch, ok = int32(n), err == nil
	})
	if err != nil || !ok {
		return 0, false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.watches[watch] = true
	return watch, true
}

// isOnLocalDisk reports whether all changes of a file pass through this kernel's calls, so that inotify sees them.
func isOnLocalDisk(path string) bool {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC:
		return true
	}
	return false
}

func isMissing(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) }
