// Package track watches files for administrators. It reports their current state, and the changes since
// that state was last accepted. It scans only on request.
package track

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"dominion/call"
	"dominion/internal/modules/textdiff"
	"dominion/internal/sys/closedfile"
	"dominion/internal/text/truncate"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// Limits.
const (
	maxWatches = 500
	maxFiles   = 10_000
	maxDepth   = 64       // nested directories
	maxDigest  = 1 << 30  // bytes of the largest file that gets a digest
	maxKept    = 64 << 10 // bytes of the largest content that is kept
	maxAllKept = 4 << 20  // bytes of all kept contents
	maxAnswer  = module.MaxOutput / 2
)

// store persists the state. *pki.Dir is the real implementation.
type store interface {
	ReadFile(name string) ([]byte, error)
	WriteFile(name string, data []byte) error
}

// Tracker watches the files of this machine.
type Tracker struct {
	dir  store
	busy chan struct{} // capacity 1; the lock on the state
	now  func() time.Time

	watches atomic.Pointer[[]watch] // They are those of the state, once that was read.
}

// New returns a tracker that keeps its state in dir, in the file "track".
func New(dir store) *Tracker {
	return &Tracker{dir: dir, busy: make(chan struct{}, 1), now: time.Now}
}

// Module returns the module's method table. On a nil Tracker it is good only for its schemas.
func (t *Tracker) Module() module.Module {
	long := module.MethodOptions{Timeout: 10 * time.Minute}
	return module.Module{
		Name: "track",
		Doc: "Watches files, and reports changes (drift) since their state was last accepted. It watches at most 10000 " +
			"files, and compares the content only of files up to 1 GiB. It does not follow a symbolic link, but " +
			"watches the link itself.",
		Methods: []module.Method{
			module.Func("add", "Starts watching files, and accepts their current state.", module.Change, t.add, long),
			module.Func("remove", "Stops watching files.", module.Change, t.remove, module.MethodOptions{}),
			module.Func("list", "Shows the current state of the watched files.", module.Read, t.list, long),
			module.Func("check", "Shows the changes since the state was last accepted.", module.Read, t.check, long),
			module.Func("accept", "Accepts the current state of the watched files.", module.Change, t.accept, long),
		},
	}
}

// AddIn is the input of add.
type AddIn struct {
	Paths     []string `json:"paths" doc:"absolute paths of files and directories; a path that does not exist counts as missing until it appears" required:"true" min:"1" max:"500" pattern:"/.*"`
	Recursive bool     `json:"recursive" doc:"include everything below a directory; otherwise only its own mode and owner are watched"`
	FilesOnly bool     `json:"files_only" doc:"regular files only"`
	Keep      bool     `json:"keep" doc:"keep a copy of each file of up to 64 KiB, so that track.check can show the lines that changed"`
	DryRun    bool     `json:"dry_run" doc:"only show what would change"`
}

// Changed is the answer of add, remove and accept.
type Changed struct {
	Changed bool   `json:"changed" doc:"whether anything was changed, or would be"`
	Files   int    `json:"files" doc:"number of files that are watched after this call, counting only those that existed when they were last checked"`
	Warning string `json:"warning,omitempty" doc:"directories whose content is not watched, or paths that matched nothing"`
}

func (t *Tracker) add(ctx context.Context, _ *module.Env, in AddIn) (Changed, error) {
	warning := ""
	out, err := t.change(ctx, in.DryRun, func(s *state) error {
		for _, p := range in.Paths {
			w := watch{Path: path.Clean(p), Recursive: in.Recursive, FilesOnly: in.FilesOnly, Keep: in.Keep}
			i := slices.IndexFunc(s.Watches, func(o watch) bool { return o.Path == w.Path })
			if i >= 0 && s.Watches[i] == w {
				continue
			}
			if i < 0 {
				s.Watches = append(s.Watches, w)
			} else {
				s.Watches[i] = w
			}
			found := files{}
			if err := found.scan(ctx, w, true); err != nil {
				return err
			}
			s.take(found, w.covers)
		}
		if len(s.Watches) > maxWatches {
			return call.Errorf(call.Failed, "too many watched paths (the limit is %d); watch directories with "+
				"recursive=true", maxWatches)
		}
		warning = s.blindSpots()
		return nil
	})
	out.Warning = warning
	return out, err
}

// blindSpots names the directories that are watched without their content, or returns "".
func (s *state) blindSpots() string {
	var names []string
	for _, w := range s.Watches {
		covers := func(o watch) bool { return o.Recursive && below(o.Path, w.Path) }
		if info, err := os.Lstat(w.Path); err == nil && info.IsDir() && !slices.ContainsFunc(s.Watches, covers) {
			names = append(names, text(w.Path))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "the files in " + truncate.Marked(strings.Join(names, ", "), 1000) +
		" are not watched; use track.add with recursive=true"
}

// RemoveIn is the input of remove.
type RemoveIn struct {
	Paths  []string `json:"paths" doc:"paths as given to track.add, or globs for them; * does not match a slash" required:"true" min:"1" max:"500"`
	DryRun bool     `json:"dry_run" doc:"only show what would change"`
}

func (t *Tracker) remove(ctx context.Context, _ *module.Env, in RemoveIn) (Changed, error) {
	for _, p := range in.Paths {
		if _, err := path.Match(p, ""); err != nil {
			return Changed{}, call.Errorf(call.Invalid, "path %.60q: %v", p, err)
		}
	}
	var stray []string
	out, err := t.change(ctx, in.DryRun, func(s *state) error {
		stray = slices.DeleteFunc(slices.Clone(in.Paths), func(p string) bool {
			return slices.ContainsFunc(s.Watches, func(w watch) bool { return w.isNamedBy(p) })
		})
		s.Watches = slices.DeleteFunc(s.Watches, func(w watch) bool { return slices.ContainsFunc(in.Paths, w.isNamedBy) })
		return nil
	})
	out.Warning = describeStray("no watched path matches ", stray)
	return out, err
}

// isNamedBy reports whether a path or a glob names the watch.
func (w watch) isNamedBy(glob string) bool {
	ok, _ := path.Match(glob, w.Path)
	return ok || path.Clean(glob) == w.Path
}

// describeStray returns the warning about paths that matched nothing, or "".
func describeStray(lead string, paths []string) string {
	if len(paths) == 0 {
		return ""
	}
	return lead + truncate.Marked(text(strings.Join(paths, ", ")), 1000) + "; see track.list"
}

// ListIn is the input of list.
type ListIn struct {
	Digests bool `json:"digests" doc:"read the files to compute their digests" default:"true"`
}

// List is the answer of list.
type List struct {
	Watches []watch  `json:"watches" doc:"the paths given to track.add"`
	Files   []Entry  `json:"files" doc:"the files that exist now, by path"`
	Missing []string `json:"missing,omitempty" doc:"paths given to track.add that do not exist"`
	Cut     int      `json:"cut,omitempty" doc:"number of files omitted from the list"`
}

// Entry is a watched file.
type Entry struct {
	Path string `json:"path" doc:"its path"`
	File
}

func (t *Tracker) list(ctx context.Context, _ *module.Env, in ListIn) (List, error) {
	s, err := t.read(ctx)
	if err != nil {
		return List{}, err
	}
	out := List{Watches: s.Watches, Files: []Entry{}}
	if out.Watches == nil {
		out.Watches = []watch{}
	}
	now, err := s.look(ctx, in.Digests)
	if err != nil {
		return List{}, err
	}
	size := 0
	for _, w := range s.Watches {
		size += 2 * len(w.Path)
		if _, ok := now[w.Path]; !ok && !w.FilesOnly {
			out.Missing = append(out.Missing, text(w.Path))
		}
	}
	for _, name := range now.names() {
		if size += len(name) + len(now[name].Target) + 250; size > maxAnswer {
			out.Cut++
			continue
		}
		if in.Digests {
			noteClosed(ctx, name, now[name])
		}
		out.Files = append(out.Files, Entry{text(name), now[name].File})
	}
	return out, nil
}

type none struct{}

// Checked is the answer of check.
type Checked struct {
	Clean    bool       `json:"clean" doc:"true if nothing has changed and there is no warning"`
	Warning  string     `json:"warning,omitempty" doc:"set if nothing is watched, or if only a directory is watched and not the files in it"`
	Files    int        `json:"files" doc:"number of watched files that exist"`
	Accepted *time.Time `json:"accepted,omitempty" doc:"when a state was last accepted"`
	Changes  []Change   `json:"changes" doc:"the changes, by path"`
	Cut      int        `json:"cut,omitempty" doc:"number of changes omitted from the list"`
}

// Change describes how a file differs from its accepted state.
type Change struct {
	Path   string   `json:"path" doc:"the file"`
	Change string   `json:"change" doc:"added, removed or changed"`
	What   []string `json:"what,omitempty" doc:"what changed: kind, mode, owner, group, size, content, time, target"`
	Was    *File    `json:"was,omitempty" doc:"the accepted state"`
	Now    *File    `json:"now,omitempty" doc:"the current state"`
	Diff   string   `json:"diff,omitempty" doc:"the lines that changed, if the file was added with keep"`
}

func (t *Tracker) check(ctx context.Context, _ *module.Env, _ none) (Checked, error) {
	s, err := t.read(ctx)
	if err != nil {
		return Checked{}, err
	}
	now, err := s.look(ctx, true)
	if err != nil {
		return Checked{}, err
	}
	out := Checked{Files: len(now), Changes: []Change{}}
	if !s.When.IsZero() {
		out.Accepted = &s.When
	}
	all := files{}
	for _, m := range []files{s.Accepted, now} {
		for name, f := range m {
			all[name] = f
		}
	}
	size := 0
	for _, name := range all.names() {
		c, ok := compare(name, s.Accepted[name], now[name])
		if !ok {
			continue
		}
		if size += len(name) + 2*len(c.Diff) + 600; size > maxAnswer {
			out.Cut++
			continue
		}
		noteClosed(ctx, name, s.Accepted[name], now[name])
		out.Changes = append(out.Changes, c)
	}
	if out.Warning = s.blindSpots(); len(s.Watches) == 0 {
		out.Warning = "no files are watched; add some with track.add"
	}
	out.Clean = len(out.Changes)+out.Cut == 0 && out.Warning == ""
	return out, nil
}

// noteClosed marks the result if some user cannot read a file in one of its states, which may be nil.
func noteClosed(ctx context.Context, name string, states ...*known) {
	if slices.ContainsFunc(states, func(k *known) bool { return k != nil && callargs.IsClosedMode(k.Mode) }) {
		closedfile.Note(ctx, closedfile.Shown)
	} else {
		closedfile.NoteShown(ctx, filepath.Dir(name))
	}
}

// compare returns the change between two states, and whether there is one. One state may be nil.
func compare(name string, was, now *known) (Change, bool) {
	c := Change{Path: text(name), Change: "changed"}
	switch {
	case was == nil:
		c.Change, c.Now = "added", &now.File
		return c, true
	case now == nil:
		c.Change, c.Was = "removed", &was.File
		return c, true
	}
	directory := was.Kind == "directory" && now.Kind == "directory" // its size and time only reflect its entries
	for _, x := range []struct {
		what    string
		differs bool
	}{
		{"kind", was.Kind != now.Kind},
		{"mode", was.Mode != now.Mode},
		{"owner", was.UID != now.UID},
		{"group", was.GID != now.GID},
		{"size", was.Size != now.Size && !directory},
		{"content", was.SHA256 != now.SHA256},
		{"time", !was.Modified.Equal(now.Modified) && !directory},
		{"target", was.Target != now.Target},
	} {
		if x.differs {
			c.What = append(c.What, x.what)
		}
	}
	c.Was, c.Now = &was.File, &now.File
	if was.Content != nil && now.Content != nil {
		c.Diff, _ = textdiff.Unified(c.Path, was.Content, now.Content)
	}
	return c, len(c.What) > 0
}

// AcceptIn is the input of accept.
type AcceptIn struct {
	Paths  []string `json:"paths" doc:"only these paths and everything below them; default: all" max:"500" pattern:"/.*"`
	DryRun bool     `json:"dry_run" doc:"only show what would change"`
}

func (t *Tracker) accept(ctx context.Context, _ *module.Env, in AcceptIn) (Changed, error) {
	var stray []string
	out, err := t.change(ctx, in.DryRun, func(s *state) error {
		now, err := s.look(ctx, true)
		if err != nil {
			return err
		}
		names := append(now.names(), s.Accepted.names()...)
		stray = slices.DeleteFunc(slices.Clone(in.Paths), func(p string) bool {
			dir := path.Clean(p)
			return slices.ContainsFunc(names, func(name string) bool { return below(dir, name) })
		})
		s.take(now, func(name string) bool {
			return len(in.Paths) == 0 || slices.ContainsFunc(in.Paths, func(p string) bool { return below(path.Clean(p), name) })
		})
		return nil
	})
	out.Warning = describeStray("no watched file is at or below ", stray)
	return out, err
}

// below reports whether name is dir or lies below it.
func below(dir, name string) bool {
	return dir == name || strings.HasPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

func missing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}
