package fetch

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"dominion/internal/sys/fileop"
)

// listMissingParents returns the directories that get a new entry if name is created with all above it. stat is
// os.Stat, or that of an os.Root.
func listMissingParents(stat func(string) (fs.FileInfo, error), name string) (parents []string) {
	for ; name != filepath.Dir(name); name = filepath.Dir(name) {
		if _, err := stat(name); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		parents = append(parents, filepath.Dir(name))
	}
	return parents
}

// createLocalDir creates a directory that is not below a machine's, and puts its name on the disk.
func createLocalDir(name string) error {
	parents := listMissingParents(os.Stat, name)
	if err := os.MkdirAll(name, 0o755); err != nil { //nolint:gosec // the user's umask applies
		return err
	}
	return syncDirs(os.Open, parents)
}

// syncChanged puts the new names below the machine's directory on the disk.
func (r *receiver) syncChanged() {
	open := func(name string) (*os.File, error) {
		r.holdParent(name)
		return openFromParent(r, name, func(dir *os.Root, name string) (*os.File, error) {
			return dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // The flag saves package os four calls of fcntl.
		})
	}
	if err := syncDirs(open, slices.Sorted(maps.Keys(r.changed))); err != nil {
		r.countUnwritten(".", err)
	}
	clear(r.changed)
	r.commitReady() // It closes the folders.
}

// syncDirs returns the first error. It skips a directory that the user may write to, but not read.
func syncDirs(open func(string) (*os.File, error), names []string) (first error) {
	keepFirst := func(err error) {
		if first == nil && !errors.Is(err, fs.ErrPermission) {
			first = err
		}
	}
	for some := range slices.Chunk(names, maxWaiting()) {
		var dirs []*os.File
		for _, name := range some {
			dir, err := open(name)
			keepFirst(err)
			if err == nil {
				dirs = append(dirs, dir)
			}
		}
		for i, err := range fileop.SyncAll(dirs) {
			keepFirst(err)
			dirs[i].Close()
		}
	}
	return first
}
