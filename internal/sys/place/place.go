package place

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"dominion/internal/sys/fileop"
)

// The path limits of Linux.
const (
	MaxPath  = 4095 // bytes
	MaxName  = 255  // bytes of one component
	maxLinks = 40   // followed in one path
)

// Reasons for a refusal. Errors of this package are *fs.PathError or wrap one. Their texts become values of
// the inventory of tracked files, so other words would show as a change there.
var (
	ErrLink = errors.New("a symbolic link that is not followed: it, or a directory above it, belongs to another " +
		"user or can be written by others")
	ErrKind = errors.New("not a regular file")
	ErrPath = errors.New("not an absolute path, or too long (the limit is 4095 bytes, and 255 per component)")
)

// Place is a name in a directory that was reached safely. It keeps the directory open until Close.
type Place struct {
	Dir  *os.Root // the directory
	Base string   // the name in it, one component; "." for the directory itself

	// Trusted reports that only root and the agent's user could have created, moved or hard-linked the
	// entry with this name.
	Trusted bool

	path  string
	owned bool     // Dir is closed by Close
	held  *os.File // held is Dir as a file, if the place is in a Folder.
}

// Open walks to the parent directory of an absolute path. It does not examine the last component, which
// may be missing or a symbolic link. No method of Place follows such a link.
func Open(name string) (*Place, error) { return find(name, false) }

// Follow is like Open, but also follows a trusted symbolic link in the last component.
func Follow(name string) (*Place, error) { return find(name, true) }

// In returns the place of one name in a directory that the caller holds and closes. The place is never
// trusted.
func In(dir *os.Root, name string) (*Place, error) {
	if name == "" || name == ".." || len(name) > MaxName || strings.ContainsAny(name, "/\x00") {
		return nil, &fs.PathError{Op: "find", Path: name, Err: ErrPath}
	}
	return &Place{Dir: dir, Base: name, path: path.Join(dir.Name(), name)}, nil
}

// Path returns the place's path with links resolved, for messages.
func (p *Place) Path() string { return p.path }

// Close closes the directory, unless the place came from In.
func (p *Place) Close() error {
	if p == nil || !p.owned {
		return nil
	}
	return p.Dir.Close()
}

// Lstat describes the entry at p without following a symbolic link.
func (p *Place) Lstat() (fs.FileInfo, error) {
	info, err := p.Dir.Lstat(p.Base)
	if err != nil {
		return nil, p.fault("stat", err)
	}
	return info, nil
}

// fault wraps err with the operation and the full path.
func (p *Place) fault(op string, err error) error {
	return &fs.PathError{Op: op, Path: p.path, Err: fileop.Cause(err)}
}

// walk is the state of one path resolution.
type walk struct {
	given  string
	steps  []step
	left   []string // components still to go
	links  int
	follow bool // also follow a link in the last component
}

// step is a directory that the walk is in.
type step struct {
	dir     *os.Root
	name    string
	trusted bool // see the package's documentation
	sealed  bool // trusted, and nobody else can write there
}

func find(name string, follow bool) (*Place, error) {
	w := &walk{given: name, follow: follow}
	var err error
	if w.left, err = split(name); err != nil || !strings.HasPrefix(name, "/") {
		return nil, &fs.PathError{Op: "find", Path: name, Err: ErrPath}
	}
	if err := w.root(); err != nil {
		return nil, err
	}
	base, err := w.all()
	top := w.steps[len(w.steps)-1]
	for _, s := range w.steps[:len(w.steps)-1] {
		s.dir.Close()
	}
	if err != nil {
		top.dir.Close()
		return nil, err
	}
	return &Place{Dir: top.dir, Base: base, Trusted: top.sealed, path: w.where(base), owned: true}, nil
}

// split returns the components of a path, without empty ones and ".".
func split(name string) ([]string, error) {
	if name == "" || len(name) > MaxPath || strings.ContainsRune(name, 0) {
		return nil, ErrPath
	}
	var parts []string
	for part := range strings.SplitSeq(name, "/") {
		if len(part) > MaxName {
			return nil, ErrPath
		}
		if part != "" && part != "." {
			parts = append(parts, part)
		}
	}
	return parts, nil
}

// root begins the walk at "/".
func (w *walk) root() error {
	dir, err := os.OpenRoot("/")
	if err != nil {
		return err
	}
	s := step{dir: dir, name: "/", trusted: true}
	info, err := dir.Stat(".")
	if err != nil {
		dir.Close()
		return err
	}
	s.setTrust(info)
	w.steps = append(w.steps, s)
	return nil
}

// setTrust sets trusted and sealed. On entry, trusted holds the value of the parent directory.
func (s *step) setTrust(info fs.FileInfo) {
	others := info.Mode().Perm()&0o022 != 0
	s.trusted = s.trusted && ours(info) && (!others || info.Mode()&fs.ModeSticky != 0)
	s.sealed = s.trusted && !others
}

// ours reports whether a file belongs to root or to the agent's user.
func ours(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && (st.Uid == 0 || int(st.Uid) == os.Geteuid())
}

// all walks to the last component and returns it.
func (w *walk) all() (base string, err error) {
	for {
		if len(w.left) == 0 {
			return ".", nil
		}
		name := w.left[0]
		w.left = w.left[1:]
		top := w.steps[len(w.steps)-1]
		if name == ".." {
			if len(w.steps) > 1 {
				top.dir.Close()
				w.steps = w.steps[:len(w.steps)-1]
			}
			continue
		}
		last := len(w.left) == 0
		if last && !w.follow {
			return name, nil
		}
		info, err := top.dir.Lstat(name)
		switch {
		case last && (err != nil || info.Mode()&fs.ModeSymlink == 0):
			return name, nil // the caller gets any error when it opens the name
		case errors.Is(err, fs.ErrNotExist): // No inventory has this text.
			return "", &fs.PathError{Op: "cannot access", Path: w.where(name), Err: fileop.Cause(err)}
		case err != nil:
			return "", &fs.PathError{Op: "find", Path: w.where(name), Err: fileop.Cause(err)}
		case info.Mode()&fs.ModeSymlink != 0:
			err = w.link(name, info)
		default:
			err = w.enter(name, info)
		}
		if err != nil {
			return "", &fs.PathError{Op: "find", Path: w.where(name), Err: fileop.Cause(err)}
		}
	}
}

// enter goes down into a directory.
func (w *walk) enter(name string, info fs.FileInfo) error {
	top := w.steps[len(w.steps)-1]
	dir, err := enter(top.dir, name, info)
	if err != nil {
		return err
	}
	s := step{dir: dir, name: name, trusted: top.trusted}
	s.setTrust(info)
	w.steps = append(w.steps, s)
	return nil
}

// enter opens the directory that info describes, and fails if it has been swapped.
func enter(dir *os.Root, name string, info fs.FileInfo) (*os.Root, error) {
	if !info.IsDir() {
		return nil, syscall.ENOTDIR
	}
	// With "/." the kernel opens only a directory, so a swapped-in FIFO cannot block us.
	next, err := dir.OpenRoot(name + "/.")
	if _, system := errors.AsType[syscall.Errno](err); err != nil && !system {
		return nil, errChanged // os.Root met a link that leads out of the directory
	}
	if err != nil {
		return nil, err
	}
	now, err := next.Stat(".")
	if err == nil && !os.SameFile(info, now) {
		err = errChanged
	}
	if err != nil {
		next.Close()
		return nil, err
	}
	return next, nil
}

var errChanged = errors.New("the file was replaced by another process")

// link prepends the components of a symbolic link's target to the remaining ones.
func (w *walk) link(name string, info fs.FileInfo) error {
	top := w.steps[len(w.steps)-1]
	target, err := top.dir.Readlink(name)
	if !top.sealed || !ours(info) {
		if !path.IsAbs(target) {
			target = w.where(target)
		}
		return fmt.Errorf("%w; it leads to %.256q", ErrLink, target)
	}
	if w.links++; w.links > maxLinks {
		return syscall.ELOOP
	}
	if err != nil {
		return err
	}
	parts, err := split(target)
	if err != nil {
		return fmt.Errorf("link to %.64q: %w", target, err)
	}
	if strings.HasPrefix(target, "/") {
		for _, s := range w.steps[1:] {
			s.dir.Close()
		}
		w.steps = w.steps[:1]
	}
	w.left = append(parts, w.left...)
	return nil
}

// where returns the full path of a name in the walk's current directory.
func (w *walk) where(name string) string {
	parts := make([]string, 0, len(w.steps)+1)
	for _, s := range w.steps {
		parts = append(parts, s.name)
	}
	return path.Join(append(parts, name)...)
}
