package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"dominion/internal/sys/fileop"
)

// SafeFile checks that only root or our own user can have installed the program at an absolute path. It
// must be an executable regular file, not a link, that nobody else owns or can write. Its directory must
// pass SafeDir. The error wraps fs.ErrNotExist if the file is missing.
func SafeFile(path string) (fs.FileInfo, error) {
	info, err := SafeSource(path)
	if err == nil && info.Mode()&0o111 == 0 {
		return nil, errors.New("it is not executable")
	}
	return info, err
}

// SafeSource is SafeFile for a file that an interpreter reads, and that need not be executable.
func SafeSource(path string) (fs.FileInfo, error) {
	if err := SafeDir(filepath.Dir(path)); err != nil {
		return nil, err
	}
	info, err := os.Lstat(path)
	if err != nil {
		return nil, fileop.Cause(err)
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !ok || !info.Mode().IsRegular():
		return nil, errors.New("it is not a regular file")
	case !trusted(st.Uid):
		return nil, fmt.Errorf("the file belongs to uid %d, not to root or the user that runs it", st.Uid)
	case info.Mode()&0o022 != 0:
		return nil, fmt.Errorf("the file is writable by others (mode %04o); fix it with chmod go-w", info.Mode().Perm())
	}
	return info, nil
}

func trusted(uid uint32) bool { return uid == 0 || int(uid) == os.Geteuid() }

// SafeDir checks that only root and our own user can move an absolute directory or change its entries. A
// directory above it may be writable by others if it is sticky, like /tmp, because users can move only
// their own files there. The error wraps fs.ErrNotExist if the directory is missing.
func SafeDir(dir string) error {
	real, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return fmt.Errorf("directory %s: %w", dir, fileop.Cause(err))
	}
	// A link in the path is as safe as the directory that holds it.
	for _, path := range slices.Compact([]string{real, filepath.Clean(dir)}) {
		for at := path; ; at = filepath.Dir(at) {
			info, err := os.Stat(at)
			if err != nil {
				return fmt.Errorf("directory %s: %w", at, fileop.Cause(err))
			}
			st, ok := info.Sys().(*syscall.Stat_t)
			open := info.Mode()&0o022 != 0
			switch {
			case !ok || !info.IsDir():
				return fmt.Errorf("%s is not a directory", at)
			case !trusted(st.Uid):
				return fmt.Errorf("directory %s belongs to uid %d, not to root or the user that runs its programs",
					at, st.Uid)
			case open && (at == real || info.Mode()&fs.ModeSticky == 0):
				return fmt.Errorf("insecure directory %s: it is writable by others (mode %04o); fix it with "+
					"chmod go-w", at, info.Mode().Perm())
			}
			if at == "/" || at == "." {
				break
			}
		}
	}
	return nil
}
