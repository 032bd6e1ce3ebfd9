package fetch

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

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

// createFolder creates a folder below the machine's directory.
func (r *receiver) createFolder(name string) error {
	parents := listMissingParents(r.root.Stat, name)
	if len(parents) == 0 {
		return nil
	}
	for _, parent := range parents {
		r.changed[parent] = true
	}
	return r.root.MkdirAll(name, 0o755)
}

// syncChanged puts the new names below the machine's directory on the disk.
func (r *receiver) syncChanged() {
	if err := syncDirs(r.root.Open, slices.Collect(maps.Keys(r.changed))); err != nil {
		r.countUnwritten(".", err)
	}
	clear(r.changed)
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
