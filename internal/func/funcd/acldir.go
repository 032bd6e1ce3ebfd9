package funcd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"dominion/internal/sys/linux"
)

const (
	maxFiles = 1000            // access lists in a directory
	unsure   = 2 * time.Second // a file this new may change again without a new timestamp
)

// ACL is a directory of access lists, files named *.acl. Each query checks the files and the directory,
// and rereads them after a change. A file grants nothing if it is unreadable, or writable by anyone but
// root and this user.
type ACL struct {
	path string
	log  *slog.Logger

	mu    sync.Mutex
	rules *Rules
	seen  []stamp // the files that the rules came from
	names []string
	again bool   // reread even if the stamps are unchanged
	said  string // the problems that were logged last
}

// stamp is the metadata that reveals a change to a file.
type stamp struct {
	name         string
	size         int64
	mtime, ctime time.Time
	inode        uint64
	mode         fs.FileMode
	uid          uint32
}

// OpenACL reads the access lists of a directory. It never fails: a missing directory is logged, and grants
// nothing until it exists.
func OpenACL(path string, log *slog.Logger) *ACL {
	a := &ACL{path: path, log: log, rules: NewRules()}
	a.Reload()
	return a
}

// Reload reads everything again.
func (a *ACL) Reload() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.again = true
	a.look()
}

// Rules returns the access lists as they are now.
func (a *ACL) Rules() *Rules {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.look()
	return a.rules
}

// look rereads the lists if they changed. The caller holds a.mu.
func (a *ACL) look() {
	now := time.Now()
	seen, err := a.stamps()
	if err == nil && !a.again && slices.Equal(seen, a.seen) {
		return
	}
	if err != nil {
		a.seen, a.names, a.rules, a.again = nil, nil, NewRules(), true
		a.say(fmt.Errorf("read access lists: %w; they grant no access until this is fixed", err))
		return
	}
	var problems []error
	rules := NewRules()
	root, err := os.OpenRoot(a.path)
	if err == nil {
		defer root.Close()
		for _, name := range a.names {
			entries, err := readACL(root, name)
			if err != nil {
				problems = append(problems, fmt.Errorf("%s/%s: %w", a.path, name, err))
			}
			rules.entries = append(rules.entries, entries...)
		}
	} else {
		problems = append(problems, err)
	}
	changed := !slices.Equal(seen, a.seen)
	a.rules, a.seen, a.again = rules, seen, false
	for _, s := range seen {
		if now.Sub(s.ctime).Abs() < unsure {
			a.again = true
		}
	}
	a.say(errors.Join(problems...))
	if changed {
		a.log.Info("access lists read", "path", a.path, "files", len(a.names), "lines", len(rules.entries))
	}
}

// say logs problems once.
func (a *ACL) say(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if text != "" && text != a.said {
		a.log.Error("the Func access lists have errors; invalid entries grant no access", "error", text)
	}
	a.said = text
}

// stamps stats the directory and its files. It lists the names again only if the directory may have
// changed.
func (a *ACL) stamps() ([]stamp, error) {
	dir, err := os.Stat(a.path)
	if err != nil {
		return nil, err
	}
	if !dir.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", a.path)
	}
	if err := trusted(dir); err != nil {
		return nil, fmt.Errorf("%s %w", a.path, err)
	}
	if err := checkAncestors(a.path); err != nil {
		return nil, err
	}
	seen := []stamp{stampOf(dir)}
	if a.again || len(a.seen) == 0 || a.seen[0] != seen[0] {
		if a.names, err = listACL(a.path); err != nil {
			return nil, err
		}
	}
	for _, name := range a.names {
		info, err := os.Stat(a.path + "/" + name)
		switch {
		case errors.Is(err, fs.ErrNotExist): // readACL reports it
			seen = append(seen, stamp{name: name})
		case err != nil:
			return nil, err
		default:
			s := stampOf(info)
			s.name = name
			seen = append(seen, s)
		}
	}
	return seen, nil
}

func listACL(path string) ([]string, error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".acl") {
			names = append(names, e.Name())
		}
	}
	if len(names) > maxFiles {
		return nil, fmt.Errorf("%s contains %d access lists (the limit is %d)", path, len(names), maxFiles)
	}
	return names, nil
}

func stampOf(info fs.FileInfo) stamp {
	s := stamp{name: info.Name(), size: info.Size(), mtime: info.ModTime(), mode: info.Mode()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		s.inode, s.uid, s.ctime = st.Ino, st.Uid, linux.ChangeTime(st)
	}
	return s
}

// trusted checks that only root or this process's user can change a file.
func trusted(info fs.FileInfo) error {
	switch {
	case !ours(info):
		return errors.New("is not owned by root or by the agent's user")
	case info.Mode().Perm()&0o022 != 0:
		return fmt.Errorf("is writable by its group or by others (mode %04o)", info.Mode().Perm())
	}
	return nil
}

// checkAncestors checks that only root or this process's user can replace a directory. It checks the ancestors of
// both the given and the resolved path. A sticky directory, such as /tmp, may be world-writable.
func checkAncestors(path string) error {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	for _, p := range slices.Compact([]string{real, filepath.Clean(path)}) {
		for at := filepath.Dir(p); ; at = filepath.Dir(at) {
			info, err := os.Stat(at)
			if err != nil {
				return err
			}
			if err := trusted(info); err != nil && (info.Mode()&fs.ModeSticky == 0 || !ours(info)) {
				return fmt.Errorf("%s %w", at, err)
			}
			if at == filepath.Dir(at) {
				break
			}
		}
	}
	return nil
}

// ours reports whether a file belongs to root or to this process's user.
func ours(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && (st.Uid == 0 || int(st.Uid) == os.Geteuid())
}

// readACL reads one file; links that lead out of the directory are not followed.
func readACL(root *os.Root, name string) ([]Entry, error) {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	if err := trusted(info); err != nil {
		return nil, fmt.Errorf("it %w", err)
	}
	text, err := io.ReadAll(io.LimitReader(f, MaxACL+1))
	if err != nil {
		return nil, err
	}
	return ParseACL(text)
}
