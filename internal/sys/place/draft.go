package place

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/selinux"
)

// DraftPrefix begins the names of drafts.
const DraftPrefix = ".dominion-"

// Draft is a temporary file in the directory of its destination.
type Draft struct {
	File *os.File // for reading and writing; Commit and Discard close it
	Name string   // in the destination's directory; empty until Link if CreateUnnamed made the draft

	place *Place
	// hasDefaultMode reports whether the draft may keep the mode that it was created with.
	hasDefaultMode bool
}

// As sets the metadata of a committed draft. A nil field keeps the value of the replaced file, whose
// extended attributes (access control lists, labels, user attributes) are copied too. A new file defaults
// to the agent's user, and to mode 0644 within its directory's default ACL. It gets the SELinux label for its name.
type As struct {
	Mode     *fs.FileMode // permissions, ModeSetuid, ModeSetgid, ModeSticky; nil never keeps setuid and setgid
	UID, GID *int
	ModTime  *time.Time // nil: now
	New      bool       // fail with fs.ErrExist if the name is taken
	Fresh    bool       // keep nothing of the replaced file

	// IsModeDefault reports whether nobody has asked for Mode. A new file may then lack it, as SetMode describes.
	IsModeDefault bool
}

// Create begins a draft. The destination must be missing or a regular file; otherwise the error wraps
// ErrKind. The draft must not outlive the place.
func (p *Place) Create() (*Draft, error) { return p.createWithMode(0o600) }

// CreateNamed is Create for a caller that has to find the draft after a crash. name begins with DraftPrefix.
func (p *Place) CreateNamed(name string) (*Draft, error) { return p.createDraft(name, 0o600) }

func (p *Place) createWithMode(perm fs.FileMode) (*Draft, error) {
	return p.createDraft(newDraftName(), perm)
}

func (p *Place) createDraft(name string, perm fs.FileMode) (*Draft, error) {
	const flags = unix.O_CREAT | unix.O_EXCL | unix.O_RDWR | unix.O_NOFOLLOW | unix.O_CLOEXEC
	return p.begin(name, func(dir int) (int, error) {
		return unix.Openat(dir, name, flags, uint32(perm))
	})
}

// CreateUnnamed is like Create, but no other program can find the draft until Link. Not every file system can do that.
func (p *Place) CreateUnnamed() (*Draft, error) { return p.begin("", linux.CreateUnnamed) }

// Link gives a draft of CreateUnnamed the name that Commit needs.
func (d *Draft) Link() error {
	name := newDraftName()
	if err := d.place.dirfd(func(dir int) error { return linux.LinkUnnamed(d.File, dir, name) }); err != nil {
		return d.place.fault("write beside", err)
	}
	d.Name = name
	return nil
}

func newDraftName() string { return DraftPrefix + strings.ToLower(rand.Text()) }

func (p *Place) begin(name string, create func(dir int) (int, error)) (*Draft, error) {
	if p.Base == "." {
		return nil, p.fault("write", syscall.EISDIR)
	}
	if err := p.checkDestination(); err != nil {
		return nil, err
	}
	var fd int
	err := p.dirfd(func(dir int) (err error) {
		fd, err = create(dir)
		return err
	})
	if err != nil {
		return nil, p.fault("write beside", err)
	}
	return &Draft{File: os.NewFile(uintptr(fd), p.path), Name: name, place: p}, nil
}

// checkDestination returns an error unless the destination is missing or a regular file.
func (p *Place) checkDestination() error {
	info, err := p.Lstat()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && !info.Mode().IsRegular() {
		err = p.fault("write", Regular(info))
	}
	return err
}

// Discard closes a draft and removes it. After Commit it does nothing.
func (d *Draft) Discard() {
	if d.File == nil {
		return
	}
	if info, err := d.File.Stat(); err == nil && d.at(d.Name, info) {
		_ = d.place.Dir.Remove(d.Name) // a leftover is harmless: it has its own name and mode 0600
	}
	d.close()
}

func (d *Draft) close() {
	d.File.Close()
	d.File = nil
}

// at reports whether a name in the directory refers to file.
func (d *Draft) at(name string, file fs.FileInfo) bool {
	info, err := d.place.Dir.Lstat(name)
	return err == nil && os.SameFile(info, file)
}

// Commit atomically and durably replaces the destination with the draft. After an error the destination is
// unchanged and the draft is gone, with two exceptions. If another process replaced the draft, or replaced
// the destination right after the rename, the error has the code call.Conflict. If only the directory's
// sync failed, the new file is in place. A mount point cannot be replaced, so Commit overwrites it. It also
// overwrites a file whose mode or owner the file system refuses to the draft.
func (d *Draft) Commit(as As) error {
	defer d.Discard()
	p := d.place
	err := d.setMetadata(as)
	if isRefusal(err) {
		_, missing := p.Lstat()
		keepsOldAccess := missing == nil && !as.New && !as.Fresh
		if keepsOldAccess {
			return d.overwrite(as)
		}
		err = d.recreate(as)
	}
	if err != nil {
		return err
	}
	if err := d.File.Sync(); err != nil {
		return p.fault("sync", err)
	}
	info, err := d.File.Stat()
	if err != nil {
		return p.fault("write", err)
	}
	if !d.at(d.Name, info) {
		return call.Errorf(call.Conflict, "write %s: another process moved the file while it was being written", p.path)
	}
	if err := d.rename(as.New); err != nil {
		if isMounted, _ := p.IsMountPoint(); isMounted && errors.Is(err, unix.EBUSY) {
			return d.overwrite(as)
		}
		return err
	}
	if !d.at(p.Base, info) {
		return call.Errorf(call.Conflict, "write %s: another process replaced the file at the same time", p.path)
	}
	d.close()
	return p.Sync()
}

func (d *Draft) rename(fresh bool) error {
	p := d.place
	if fresh {
		if err := d.renameNew(); err != nil {
			return p.fault("create", err)
		}
		return nil
	}
	if err := p.checkDestination(); err != nil {
		return err
	}
	if err := p.Dir.Rename(d.Name, p.Base); err != nil {
		return p.fault("write", err)
	}
	return nil
}

// renameNew renames the draft, but fails if the destination exists.
func (d *Draft) renameNew() error {
	p := d.place
	err := p.dirfd(func(dir int) error { return linux.RenameNew(dir, d.Name, p.Base) })
	if !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOSYS) {
		return err
	}
	// Some file systems, such as NFS, lack RENAME_NOREPLACE. Link and unlink instead.
	if err := p.Dir.Link(d.Name, p.Base); err != nil {
		return err
	}
	return p.Dir.Remove(d.Name)
}

// Sync makes the names in the directory durable.
func (p *Place) Sync() error {
	d, err := p.Dir.Open(".")
	if err != nil {
		return p.fault("sync the directory of", err)
	}
	defer d.Close()
	// Some file systems cannot sync a directory, and return EINVAL.
	if err := d.Sync(); err != nil && !errors.Is(err, syscall.EINVAL) {
		return p.fault("sync the directory of", err)
	}
	return nil
}

// setMetadata sets the draft's owner, attributes, mode and time. The order matters, because chown clears the
// setuid bit.
func (d *Draft) setMetadata(as As) error {
	p := d.place
	mode, err := d.inheritAccess(as)
	if err != nil {
		return err
	}
	if err := SetMode(d.File, mode, d.hasDefaultMode); err != nil {
		return p.fault("set mode of", err)
	}
	if as.ModTime != nil {
		if err := linux.SetTimes(d.File, *as.ModTime); err != nil {
			return p.fault("set time of", err)
		}
	}
	return nil
}

// inheritAccess sets the draft's owner and attributes, and returns the mode that it must get.
func (d *Draft) inheritAccess(as As) (fs.FileMode, error) {
	if as.Fresh || as.New {
		return d.inheritFromDirectory(as)
	}
	old, info, err := d.place.File(os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return d.inheritFromDirectory(as)
	}
	if err != nil {
		return 0, err
	}
	defer old.Close()

	st := info.Sys().(*syscall.Stat_t)
	if err := d.own(as, int(st.Uid), int(st.Gid)); err != nil {
		return 0, err
	}
	copyAttributes(old, d.File)
	if err := CopyACL(old, d.File); err != nil {
		return 0, d.place.fault("keep the ACL of", err)
	}
	if as.Mode != nil {
		return *as.Mode, nil
	}
	return info.Mode() & (fs.ModePerm | fs.ModeSticky), nil
}

// inheritFromDirectory is inheritAccess for a new file. The kernel has given it the directory's group and ACL.
func (d *Draft) inheritFromDirectory(as As) (fs.FileMode, error) {
	if err := selinux.LabelNew(d.File, d.place.Base); err != nil {
		return 0, d.place.fault("label", err)
	}
	if err := d.own(as, -1, -1); err != nil {
		return 0, err
	}
	if as.Mode != nil {
		return *as.Mode, nil
	}
	inherited, err := ReadInheritance(d.place.Dir)
	if err != nil {
		return 0, d.place.fault("read the default ACL for", err)
	}
	return 0o644 &^ inherited.Denied, nil
}

func (d *Draft) own(as As, uid, gid int) error {
	if as.UID != nil {
		uid = *as.UID
	}
	if as.GID != nil {
		gid = *as.GID
	}
	if uid < 0 && gid < 0 {
		return nil
	}
	if err := setOwner(d.File, uid, gid); err != nil {
		return d.place.fault("set owner of", err)
	}
	return nil
}

// Duplicate returns a second descriptor of a file, such as a draft that Commit will close.
func Duplicate(f *os.File) (*os.File, error) {
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), f.Name()), nil
}
