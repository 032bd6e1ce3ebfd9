package site

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"

	"dominion/internal/sys/fileop"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/process"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
	"dominion/module"
)

var nameShape = lazyregexp.New(`^[a-z][a-z0-9_]{0,62}$`)

// identity detects a change of a file without reading the file.
type identity struct {
	path                   string // with links resolved
	device, inode          uint64
	size, modified, change int64
	mode                   fs.FileMode
	owner                  uint32
	neighbours             [sha256.Size]byte // of a Func module: a digest of the Python files that it may import
}

// Load reads the directory and asks new and changed programs to describe themselves. If again is set, it
// also asks the disabled ones. It reports whether anything has changed. A program that hangs delays it by
// some seconds.
func (s *Set) Load(ctx context.Context, again bool) (changed bool) {
	s.loading.Lock()
	defer s.loading.Unlock()
	return s.load(ctx, again)
}

// load is Load with s.loading held.
func (s *Set) load(ctx context.Context, again bool) (changed bool) {
	names, whole := s.files()
	var python *sources
	if whole == "" {
		python, names, whole = s.addFuncModules(names)
	}
	if whole == "" && !s.tidied {
		s.tidy()
		s.tidied = true
	}
	known := make(map[string]*entry)
	for _, e := range s.all() {
		known[e.file] = e
	}
	cached := maps.Clone(known)
	for _, e := range s.helpers {
		cached[e.file] = e
	}
	entries := make([]*entry, len(names))
	slots := make(chan struct{}, describeWidth)
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			if f := python.module(name); f != nil {
				entries[i] = s.lookAtFuncModule(ctx, python, f, cached[name], again)
			} else {
				entries[i] = s.look(ctx, filepath.Join(s.dir, name), cached[name], again)
			}
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return false // interrupted programs would look broken
	}
	entries, s.helpers = settleFuncModules(entries)
	limitSchemas(entries)
	s.mu.Lock()
	before, wholeBefore := s.entries, s.whole
	s.entries, s.whole = entries, whole
	s.mu.Unlock()
	s.logChanges(known, entries)
	if whole != wholeBefore && whole != "" {
		s.log.Error("no custom module can be used", "dir", s.dir, "reason", whole)
	}
	return whole != wholeBefore || !slices.EqualFunc(before, entries, sameEntry)
}

func sameEntry(a, b *entry) bool {
	return a == b || a.name == b.name && a.digest == b.digest && a.reason == b.reason &&
		(a.python == nil && b.python == nil || reflect.DeepEqual(a.description, b.description))
}

// logChanges logs the changes.
func (s *Set) logChanges(known map[string]*entry, entries []*entry) {
	for _, e := range entries {
		old := known[e.file]
		delete(known, e.file)
		switch {
		case old != nil && sameEntry(old, e):
		case e.reason != "":
			s.log.Warn("custom module is disabled", "module", e.name, "reason", e.reason)
		default:
			s.log.Info("custom module is available", "module", e.name, "version", e.description.Version, "digest",
				e.digest)
		}
	}
	for _, e := range known {
		s.log.Info("custom module was removed", "module", e.name)
	}
}

// files returns the sorted names of possible modules. It skips directories, and names that begin with a
// dot or end in ~. If no module can be used, whole is the reason.
func (s *Set) files() (names []string, whole string) {
	if err := process.SafeDir(s.dir); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, ""
		}
		return nil, err.Error()
	}
	list, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err.Error()
	}
	for _, f := range list {
		if !f.IsDir() && !strings.HasPrefix(f.Name(), ".") && !strings.HasSuffix(f.Name(), "~") {
			names = append(names, f.Name())
		}
	}
	if len(names) > maxFiles {
		return nil, fmt.Sprintf("too many files: %d (the limit is %d)", len(names), maxFiles)
	}
	return names, ""
}

// limitSchemas disables modules until the schemas fit into one message. Earlier names take precedence.
func limitSchemas(entries []*entry) {
	sum := 0
	for i, e := range entries {
		if e.reason != "" {
			continue
		}
		b, err := module.EncodeSchemas(e.description.Methods)
		if sum += len(b); err != nil || sum > maxSchemas {
			cut := *e
			cut.reason = fmt.Sprintf("this module would bring the total size of the custom modules' schemas above "+
				"the limit of %d bytes", maxSchemas)
			entries[i] = &cut
			sum -= len(b)
		}
	}
}

// look returns the entry for one file. It reuses old if the file is unchanged.
func (s *Set) look(ctx context.Context, path string, old *entry, again bool) *entry {
	for try := 1; ; try++ {
		e := &entry{name: filepath.Base(path), file: filepath.Base(path)}
		var err error
		if e.found, err = s.identify(path); err == nil {
			if old != nil && old.found == e.found && (old.reason == "" || !again && old.reason != changing) {
				return old
			}
			err = s.read(ctx, e)
		}
		if err == nil {
			return e
		}
		e.reason = short(err.Error())
		if e.reason != changing || try == changingTries {
			return e
		}
	}
}

const changingTries = 3 // attempts while a file keeps changing

// changing is the one temporary reason: look retries the file.
const changing = "the file changed while its description was being read"

// read fills an entry with its program's description.
func (s *Set) read(ctx context.Context, e *entry) (err error) {
	if !nameShape().MatchString(e.name) {
		return fmt.Errorf("the file name is not a valid module name: use lower-case letters, digits and " +
			"underscores, without an extension such as .sh or .py")
	}
	if why := s.nameTaken(e.name); why != "" {
		return errors.New(why)
	}
	if e.digest, err = digestOf(e.found.path); err != nil {
		return err
	}
	if e.description, err = s.describe(ctx, e.found.path, e.name); err != nil {
		return err
	}
	now, err := s.identify(filepath.Join(s.dir, e.name))
	if err != nil {
		return err
	}
	if now != e.found {
		return errors.New(changing)
	}
	return nil
}

// nameTaken returns the reason why a site module cannot have a name, or "" if it can.
func (s *Set) nameTaken(name string) string {
	switch {
	case module.Reserved(name):
		return fmt.Sprintf("the name %q is reserved for administrative actions", name)
	case s.taken != nil && s.taken(name):
		return fmt.Sprintf("the agent already has a built-in module %q", name)
	}
	return ""
}

// identify checks that a file is safe to run, and returns its identity. A link may lead to another file
// below the same directory.
func (s *Set) identify(path string) (identity, error) {
	return identifyBelow(filepath.Dir(path), path, process.SafeFile)
}

// identifyBelow is identify for a file anywhere below dir, which must pass check.
func identifyBelow(dir, path string, check func(string) (fs.FileInfo, error)) (identity, error) {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return identity{}, fileop.Cause(err)
	}
	home, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return identity{}, fileop.Cause(err)
	}
	if below, err := filepath.Rel(home, real); err != nil || below == ".." || strings.HasPrefix(below, "../") {
		return identity{}, fmt.Errorf("the symbolic link points outside its directory, to %s", real)
	}
	info, err := check(real)
	if err != nil {
		return identity{}, err
	}
	st := info.Sys().(*syscall.Stat_t)
	return identity{
		path: real, device: uint64(st.Dev), inode: st.Ino, size: st.Size, modified: info.ModTime().UnixNano(), change: linux.ChangeTime(st).UnixNano(),
		mode: info.Mode(), owner: st.Uid,
	}, nil
}

func digestOf(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", fileop.Cause(err)
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", fileop.Cause(err)
	}
	return "sha256:" + hex.EncodeToString(h.Sum(nil)), nil
}

// short cuts a reason to one line that fits into an offer.
func short(s string) string {
	return truncate.Line(strings.Join(strings.Fields(s), " "), module.MaxReason)
}
