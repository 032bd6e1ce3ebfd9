package rootfs

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// A target is a directory that an image is unpacked into.
//
// Two rules keep every write inside it. os.Root opens the parent directory of each entry. All other calls name one
// file in that directory, follow no link, and change only what they have just created.
type target struct {
	root    *os.Root
	dir     *os.File // the parent of the previous entry
	dirName string
	dirs    map[string]*Entry // get their metadata last, so that no file inherits an ACL or changes their times
	lost    map[string]*loss  // by the name of the attribute
	entries int
}

// A loss is an extended attribute that the file system refused.
type loss struct {
	first string // the name of a file
	count int
	err   error
}

func openTarget(dir string) (*target, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	return &target{root: root, dirs: make(map[string]*Entry), lost: make(map[string]*loss)}, nil
}

func (t *target) close() {
	t.dir.Close()
	t.root.Close()
}

// parent returns the directory of an entry, which is valid until the next call, and the entry's name in it.
func (t *target) parent(name string) (dir *os.File, base string, err error) {
	if above := path.Dir(name); t.dir == nil || above != t.dirName {
		if dir, err = t.root.OpenFile(above, os.O_RDONLY|unix.O_DIRECTORY, 0); err != nil {
			return nil, "", err
		}
		t.dir.Close()
		t.dir, t.dirName = dir, above
	}
	return t.dir, path.Base(name), nil
}

func (t *target) sameFile(a, b string) bool {
	x, errA := t.root.Lstat(a)
	y, errB := t.root.Lstat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

func impliedDir(name string, modified time.Time) *Entry {
	return &Entry{Name: name, Type: tar.TypeDir, Mode: 0o755, UID: os.Geteuid(), GID: os.Getegid(), ModTime: modified}
}

func (t *target) unpack(r *Reader) error {
	t.dirs["."] = impliedDir(".", time.Now())
	for ; ; t.entries++ {
		e, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err = e.ResolveACLs(nil); errors.Is(err, ErrUnknownName) { // only in an image that was not imported
			t.lose(attrACL, e.Name, err)
			err = nil
		}
		if err == nil {
			err = t.create(e, r)
		}
		if err != nil {
			return fmt.Errorf("unpack %.200q: %w", e.Name, err)
		}
	}
	childrenFirst := func(a, b string) int {
		return cmp.Compare(len(path.Join("/", b)), len(path.Join("/", a)))
	}
	for _, name := range slices.SortedFunc(maps.Keys(t.dirs), childrenFirst) {
		if err := t.finishDir(t.dirs[name]); err != nil {
			return fmt.Errorf("unpack %.200q: %w", name, err)
		}
	}
	return nil
}

// create makes an entry. It replaces whatever has its name, except a directory with files in it.
func (t *target) create(e *Entry, content io.Reader) error {
	dir, base, err := t.parent(e.Name)
	if errors.Is(err, fs.ErrNotExist) && e.Name != "." {
		if err = t.create(impliedDir(path.Dir(e.Name), e.ModTime), nil); err == nil {
			dir, base, err = t.parent(e.Name)
		}
	}
	if err != nil {
		return err
	}
	if e.Type == tar.TypeDir {
		t.dirs[e.Name] = e
	}
	if err := t.createIn(dir, base, e, content); !errors.Is(err, fs.ErrExist) {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstatat(int(dir.Fd()), base, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	isDir, flags := st.Mode&unix.S_IFMT == unix.S_IFDIR, 0
	switch {
	case isDir && e.Type == tar.TypeDir, e.Type == tar.TypeLink && t.sameFile(e.Name, e.Link):
		return nil
	case isDir:
		flags = unix.AT_REMOVEDIR
		delete(t.dirs, e.Name)
	}
	if err := unix.Unlinkat(int(dir.Fd()), base, flags); err != nil {
		return fmt.Errorf("remove the existing file: %w", err)
	}
	return t.createIn(dir, base, e, content)
}

// createIn fails with fs.ErrExist, before it reads any content, if the name is taken.
func (t *target) createIn(dir *os.File, base string, e *Entry, content io.Reader) (err error) {
	at := int(dir.Fd())
	switch e.Type {
	case tar.TypeDir:
		return unix.Mkdirat(at, base, 0o700)
	case tar.TypeLink:
		return t.link(at, base, e.Link)
	case tar.TypeReg:
		f, err := OpenAt(dir, base, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
		if err != nil {
			return err
		}
		if err = e.WriteContent(f, content); err == nil {
			err = t.setMetadata(f, e)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
		return setTime(at, base, e)
	case tar.TypeSymlink:
		err = unix.Symlinkat(e.Link, at, base)
	default:
		typ := map[byte]uint32{tar.TypeChar: unix.S_IFCHR, tar.TypeBlock: unix.S_IFBLK, tar.TypeFifo: unix.S_IFIFO}[e.Type]
		err = mknodat(at, base, typ|0o600, unix.Mkdev(e.Major, e.Minor))
	}
	if err != nil {
		return err
	}
	return t.setSpecialMetadata(at, base, e)
}

func (t *target) link(at int, base, first string) error {
	from, err := t.root.OpenFile(path.Dir(first), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	return unix.Linkat(int(from.Fd()), path.Base(first), at, base, 0)
}

func (t *target) finishDir(e *Entry) error {
	dir, base, err := t.parent(e.Name)
	if err != nil {
		return err
	}
	f, err := OpenAt(dir, base, os.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := t.setMetadata(f, e); err != nil {
		return err
	}
	return setTime(int(dir.Fd()), base, e)
}

// setMetadata sets the owner first, because that clears capabilities and the setuid bit.
func (t *target) setMetadata(f *os.File, e *Entry) error {
	fd := int(f.Fd())
	if err := unix.Fchown(fd, e.UID, e.GID); err != nil {
		return fmt.Errorf("set the file owner: %w", err)
	}
	if err := t.setAttrs(e, func(name string, value []byte) error { return unix.Fsetxattr(fd, name, value, 0) }); err != nil {
		return err
	}
	if err := unix.Fchmod(fd, e.Mode); err != nil {
		return fmt.Errorf("set the file mode: %w", err)
	}
	return nil
}

// setSpecialMetadata is for symbolic links, devices and pipes, which must not be opened.
func (t *target) setSpecialMetadata(at int, base string, e *Entry) error {
	if err := unix.Fchownat(at, base, e.UID, e.GID, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("set the file owner: %w", err)
	}
	err := t.setAttrs(e, func(name string, value []byte) error {
		return unix.Lsetxattr(fmt.Sprintf("/proc/self/fd/%d/%s", at, base), name, value, 0)
	})
	if err != nil {
		return err
	}
	if e.Type != tar.TypeSymlink {
		if err := unix.Fchmodat(at, base, e.Mode, 0); err != nil {
			return fmt.Errorf("set the file mode: %w", err)
		}
	}
	return setTime(at, base, e)
}

func setTime(at int, base string, e *Entry) error {
	when, err := unix.TimeToTimespec(e.ModTime)
	if err == nil {
		err = unix.UtimesNanoAt(at, base, []unix.Timespec{when, when}, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err != nil {
		return fmt.Errorf("set the modification time: %w", err)
	}
	return nil
}

// setAttrs fails if a capability or an ACL cannot be set. It only records other attributes that the file system
// refuses: tmpfs has no user.* attributes before Linux 6.6, and that must not keep a node from booting.
func (t *target) setAttrs(e *Entry, set func(name string, value []byte) error) error {
	for name, value := range e.Attrs {
		switch err := set(name, []byte(value)); {
		case err == nil:
		case name == attrCapability || name == attrACL || name == attrDefaultACL || errors.Is(err, unix.EIO):
			return fmt.Errorf("set the extended attribute %q: %w", name, err)
		default:
			t.lose(name, e.Name, err)
		}
	}
	return nil
}

func (t *target) lose(attr, file string, err error) {
	if t.lost[attr] == nil {
		t.lost[attr] = &loss{first: file, err: err}
	}
	t.lost[attr].count++
}

func (t *target) warnings() (lines []string) {
	const most = 10
	for i, attr := range slices.Sorted(maps.Keys(t.lost)) {
		if i == most {
			return append(lines, fmt.Sprintf("cannot set %d other attributes", len(t.lost)-most))
		}
		l := t.lost[attr]
		files := fmt.Sprintf("%.200q", l.first)
		if l.count > 1 {
			files += fmt.Sprintf(" and %d more", l.count-1)
		}
		lines = append(lines, fmt.Sprintf("cannot set the attribute %.80q of %s: %v", attr, files, l.err))
	}
	return lines
}
