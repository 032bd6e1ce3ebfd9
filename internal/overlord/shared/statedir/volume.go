package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
)

// This file makes a state directory private where a container engine or a plain mkdir has left it open. It only takes
// permissions away. Package pki then refuses every directory that is still open.

const (
	privateMode = 0o700
	// fsGroupMode is what Kubernetes makes of privateMode when it mounts the volume of a pod that has an fsGroup.
	fsGroupMode = fs.ModeDir | fs.ModeSetgid | 0o770
)

// ClaimEmpty gives mode 0700 to an empty directory of this user. Such a directory has no key that others could have
// read, and no file that they could have planted. ClaimEmpty leaves everything else as it is.
func ClaimEmpty(path string) error {
	root, info := openOwn(path)
	if root == nil {
		return nil
	}
	defer root.Close()

	isShared := info.Mode()&fs.ModeSticky != 0 // like /tmp
	if info.Mode().Perm() == privateMode || isShared || !isEmpty(root) {
		return nil
	}

	if err := root.Chmod(".", privateMode); err != nil {
		return fmt.Errorf("make the state directory %s private: %w", path, err)
	}
	if !isEmpty(root) { // Somebody has added a file since the first check.
		return root.Chmod(".", info.Mode())
	}
	return nil
}

// UndoFSGroup takes back the permissions that Kubernetes gives a pod's fsGroup on every file of a volume, at each
// mount. It reports whether the directory had them. The caller must know that this is a container: on a host, the
// members of the group could have read the keys.
func UndoFSGroup(path string) (bool, error) {
	root, info := openOwn(path)
	if root == nil {
		return false, nil
	}
	defer root.Close()

	if info.Mode() != fsGroupMode || !isOwnGroup(info) {
		return false, nil
	}

	err := fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		return dropGroupAccess(root, name, entry)
	})
	if err == nil { // The directory comes last, so that the next start finishes an interrupted walk.
		err = root.Chmod(".", privateMode)
	}
	if err != nil {
		return false, fmt.Errorf("make the state directory %s private: %w", path, err)
	}
	return true, nil
}

// dropGroupAccess leaves the group of a file only what all other users may do. So 0660 is 0600 again, and 0775 is 0755.
func dropGroupAccess(root *os.Root, name string, entry fs.DirEntry) error {
	info, err := entry.Info()
	if err != nil {
		return err
	}

	switch owner := getOwner(info); {
	case owner == os.Geteuid():
	case owner != 0:
		return fmt.Errorf("%s belongs to uid %d, but this program runs as uid %d", name, owner, os.Geteuid())
	case entry.IsDir():
		return fs.SkipDir // It is lost+found, or a mount.
	default:
		return nil // Root has put it there. Its reader checks its mode.
	}

	if entry.Type() == fs.ModeSymlink {
		return nil
	}
	mode := info.Mode().Perm()
	return root.Chmod(name, mode&^0o070|mode&(mode<<3)&0o070)
}

// openOwn opens a directory of this user. It returns nil for anything else, which pki.OpenDir creates or explains.
func openOwn(path string) (*os.Root, fs.FileInfo) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, nil
	}

	info, err := root.Stat(".")
	if err != nil || getOwner(info) != os.Geteuid() {
		root.Close()
		return nil, nil
	}
	return root, info
}

// isEmpty reports whether a directory has nothing but what a new file system has.
func isEmpty(root *os.Root) bool {
	entries, err := fs.ReadDir(root.FS(), ".")
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() != "lost+found" || !e.IsDir()
	})
}

func getOwner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// isOwnGroup reports whether this process is in the group of a file.
func isOwnGroup(info fs.FileInfo) bool {
	groups, _ := os.Getgroups() // After an error, only the primary group counts.
	return slices.Contains(append(groups, os.Getegid()), int(info.Sys().(*syscall.Stat_t).Gid))
}

// ExplainDenied adds the cure to an error about a state directory that the container's user cannot create or open.
func ExplainDenied(err error) error {
	if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EROFS) {
		return err
	}
	return fmt.Errorf("%w; mount a volume that uid %d can write: chown it, or in Kubernetes set fsGroup",
		err, os.Geteuid())
}
