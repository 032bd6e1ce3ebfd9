package place

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"dominion/internal/sys/linux"
	"dominion/internal/sys/selinux"
)

// Mkdir creates a directory at p. It has its SELinux label before it has its name.
func (p *Place) Mkdir(mode fs.FileMode) error {
	return p.createEntry(fs.ModeDir, func(name string) error { return p.Dir.Mkdir(name, mode) })
}

// Symlink creates a symbolic link at p, in the manner of Mkdir.
func (p *Place) Symlink(target string) error {
	return p.createEntry(fs.ModeSymlink, func(name string) error { return p.Dir.Symlink(target, name) })
}

// ReplaceWithSymlink is like Symlink, but atomically replaces a file or link at p.
func (p *Place) ReplaceWithSymlink(target string) error {
	return p.ReplaceWithSymlinkNamed(newDraftName(), target)
}

// ReplaceWithSymlinkNamed is ReplaceWithSymlink with the name of a draft, as for CreateNamed.
func (p *Place) ReplaceWithSymlinkNamed(draft, target string) error {
	if err := p.Dir.Symlink(target, draft); err != nil {
		return err
	}
	err := p.labelEntry(draft, fs.ModeSymlink)
	if err == nil {
		err = p.Dir.Rename(draft, p.Base)
	}
	if err != nil {
		_ = p.Dir.Remove(draft) // The prefix marks a leftover as a draft.
	}
	return err
}

// MkdirAll is os.MkdirAll with the labels of Mkdir. It follows every symbolic link, so it is for trusted paths.
func MkdirAll(name string, mode fs.FileMode) error {
	if !selinux.IsEnabled() {
		return os.MkdirAll(name, mode)
	}
	name = filepath.Clean(name)
	if _, err := os.Stat(name); name == "." || !errors.Is(err, fs.ErrNotExist) {
		return os.MkdirAll(name, mode)
	}
	if err := MkdirAll(filepath.Dir(name), mode); err != nil {
		return err
	}
	dir, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()

	p, err := In(dir, filepath.Base(name))
	if err != nil {
		return err
	}
	if err := p.Mkdir(mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return p.fault("make", err)
	}
	return nil
}

// createEntry has create make an entry of some kind. The error wraps fs.ErrExist if the name is taken.
func (p *Place) createEntry(kind fs.FileMode, create func(name string) error) error {
	if !selinux.IsEnabled() {
		return create(p.Base)
	}
	if _, err := p.Lstat(); err == nil { // A draft could fail for another reason.
		return p.fault("create", unix.EEXIST)
	}

	draft := newDraftName()
	if err := create(draft); err != nil {
		return err
	}
	if err := p.labelEntry(draft, kind); err != nil {
		_ = p.Dir.Remove(draft) // The prefix marks a leftover as a draft.
		return p.fault("label", err)
	}
	err := p.dirfd(func(dir int) error { return linux.RenameNew(dir, draft, p.Base) })
	if err == nil {
		return nil
	}

	_ = p.Dir.Remove(draft)
	if !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOSYS) {
		return p.fault("create", err)
	}
	// Some file systems, such as NFS, lack RENAME_NOREPLACE.
	if err := create(p.Base); err != nil {
		return err
	}
	return p.labelEntry(p.Base, kind)
}

// ChownLink sets the owner of the symbolic link at p. An id of -1 stays as it is.
func (p *Place) ChownLink(uid, gid int) error {
	return p.changeEntry(p.Base, fs.ModeSymlink, func(link *os.File) error { return linux.ChownEntry(link, uid, gid) })
}

// labelEntry gives a new entry in the directory the label for p.
func (p *Place) labelEntry(name string, kind fs.FileMode) error {
	if !selinux.IsEnabled() {
		return nil
	}
	return p.changeEntry(name, kind, func(entry *os.File) error { return selinux.LabelNew(entry, p.Base) })
}

// changeEntry passes a new entry of the directory to change. Another user may have swapped the entry for a hard link to
// a file elsewhere, which must stay as it is.
func (p *Place) changeEntry(name string, kind fs.FileMode, change func(*os.File) error) error {
	return p.dirfd(func(dir int) error {
		fd, err := linux.OpenEntry(dir, name)
		if err != nil {
			return err
		}
		entry := os.NewFile(uintptr(fd), p.path)
		defer entry.Close()

		info, err := entry.Stat()
		if err != nil || info.Mode().Type() != kind || !info.IsDir() && Links(info) != 1 {
			return cmp.Or(err, errChanged)
		}
		return change(entry)
	})
}
