// Package closedfile finds the files that some user of a machine cannot read, and marks the results that concern them.
package closedfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// HasClosedMode reports whether a mode keeps some users from reading a file, or from entering a directory.
func HasClosedMode(mode fs.FileMode) bool {
	if mode.IsDir() {
		return mode&0o011 != 0o011
	}
	return mode&0o044 != 0o044
}

// IsClosed reports whether some user cannot read what is at an absolute path, by its mode or by a directory above it.
// It follows links. What does not exist yet is judged by its directories, and what cannot be examined is closed.
func IsClosed(path string) bool {
	real, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) && path != filepath.Dir(path) {
		return IsClosed(filepath.Dir(path))
	}

	for ; err == nil; real = filepath.Dir(real) {
		var info fs.FileInfo
		if info, err = os.Stat(real); err != nil || HasClosedMode(info.Mode()) {
			return true
		}
		if real == filepath.Dir(real) {
			return false
		}
	}
	return true
}
