package fetch

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"syscall"

	"dominion/internal/modules/copy"
	"dominion/internal/sys/place"
)

// umask is read before anything else runs, since reading it means setting it.
var umask = func() fs.FileMode {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return fs.FileMode(mask)
}()

// chooseMode returns a frame's permissions less the user's umask. As with cp, a default ACL takes the umask's place
// for a new entry. old is the existing entry, or nil; it gains nothing that the umask forbids.
func chooseMode(f *copy.Frame, from place.Inheritance, old fs.FileInfo) fs.FileMode {
	mode := fs.FileMode(f.Mode)
	switch {
	case !from.HasACL:
		return mode &^ umask
	case old == nil:
		return mode &^ from.Denied
	}
	return mode &^ ((umask | from.Denied) &^ old.Mode())
}

// makeDir creates a directory, and sets its mode. A world-writable one is made sticky, whatever the agent reports.
func (r *receiver) makeDir(name string, f *copy.Frame) error {
	if name == "." || name == "" {
		return nil
	}
	r.holdParent(name)
	dir, isNew, err := r.openFolder(name)
	if err != nil {
		return err
	}
	now, err := dir.Stat(".")
	if err != nil {
		return err
	}
	old := now
	if isNew {
		old = nil
	}

	inherited := r.inheritances[name] // A new directory has that of its parent.
	mode := chooseMode(f, inherited, old) | 0o700 | inherited.Setgid
	if f.Sticky || mode&0o002 != 0 {
		mode |= fs.ModeSticky
	}
	// A needless chmod would clear setgid, unless the user is in the group.
	if now.Mode() == mode|fs.ModeDir {
		return nil
	}
	r.changed[name] = true
	return dir.Chmod(".", mode)
}

// setAccess gives the current file its mode, and the group and ACL of the file that it replaces.
func (r *receiver) setAccess() error {
	name := r.name(r.frame.Path)
	at, err := place.In(r.folder, path.Base(name))
	if err != nil {
		return err
	}

	old, info, err := at.File(os.O_RDONLY)
	switch {
	case err == nil:
		defer old.Close()
		_ = r.file.Chown(-1, int(info.Sys().(*syscall.Stat_t).Gid)) // Only a member can keep the group.
		err = place.CopyACL(old, r.file)
	case errors.Is(err, fs.ErrPermission): // The old ACL is unknown, so nobody else gets any rights.
		return r.file.Chmod(fs.FileMode(r.frame.Mode) & 0o700)
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, place.ErrKind):
		err = nil
	}
	if err != nil {
		return err
	}
	return r.file.Chmod(chooseMode(r.frame, r.inheritances[path.Dir(name)], info))
}
