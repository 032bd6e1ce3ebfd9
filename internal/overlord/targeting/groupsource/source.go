package groupsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"dominion/internal/machine/label"
	"dominion/internal/sys/process"
	"dominion/internal/text/input"
	"dominion/target"
)

// Defaults and limits; see the package documentation.
const (
	DefaultDir     = "/etc/dominion/groups.d"
	DefaultLife    = time.Minute
	DefaultTimeout = 10 * time.Second

	maxLife    = 24 * time.Hour
	failedLife = 5 * time.Second
	maxRuns    = 4
	maxSources = 64
	maxKept    = 1000 // cached answers
)

// ErrNoGroup is wrapped by the error for an unknown group or source.
var ErrNoGroup = errors.New("no such group")

// Options configure Sources.
type Options struct {
	Dir     string        // empty: DefaultDir; it need not exist
	Life    time.Duration // cache time of an answer that sets none; zero: DefaultLife
	Timeout time.Duration // of one program; zero: DefaultTimeout

	// IsMachine tells a member from the heading of a table.
	IsMachine label.IsMachine
}

// Sources are the programs in a directory. They are safe for concurrent use.
type Sources struct {
	opt  Options
	runs chan struct{} // semaphore for running programs

	mu   sync.Mutex
	kept map[key]*answer
}

// key is the cache key: a query and the identity of the program's file.
type key struct {
	file  string
	inode uint64
	mtime int64
	size  int64
	what  string // "list", or "members GROUP"
}

// answer is a cached or pending result.
type answer struct {
	done  chan struct{} // closed when the other fields are set
	names []string
	err   error
	until time.Time
}

// New returns the sources in opt.Dir. It reads nothing yet, because programs may come and go.
func New(opt Options) *Sources {
	opt.Dir = cmp.Or(opt.Dir, DefaultDir)
	opt.Life = cmp.Or(opt.Life, DefaultLife)
	opt.Timeout = cmp.Or(opt.Timeout, DefaultTimeout)
	return &Sources{opt: opt, runs: make(chan struct{}, maxRuns), kept: make(map[key]*answer)}
}

// Has reports whether a source of this name exists, even if it is unusable.
func (s *Sources) Has(source string) bool {
	if !isSource(source) {
		return false
	}
	_, err := os.Lstat(filepath.Join(s.opt.Dir, source))
	return err == nil
}

// ListNames returns the sorted names of the sources, and runs none. A folder that cannot be read has none.
func (s *Sources) ListNames() (names []string) {
	entries, _ := os.ReadDir(s.opt.Dir)
	for _, e := range entries {
		if isSource(e.Name()) && len(names) < maxSources {
			names = append(names, e.Name())
		}
	}
	return names
}

// Members returns the sorted, unique members of a group. The error wraps ErrNoGroup if the source or the
// group is unknown. Other errors explain why the program failed.
func (s *Sources) Members(ctx context.Context, source, group string) ([]string, error) {
	if _, err := target.GroupRef(source + "/" + group); err != nil || !isSource(source) {
		return nil, fmt.Errorf("source %.80q: group %.80q: %w", source, group, ErrNoGroup)
	}
	k, err := s.key(source)
	if err != nil {
		return nil, err
	}
	k.what = "members " + group
	names, err := s.ask(ctx, k, func(ctx context.Context) ([]string, time.Duration, error) {
		out, err := s.run(ctx, k.file, "members", group)
		if err != nil {
			return nil, 0, err
		}
		names, skipped, err := label.ReadMachines(string(out), s.opt.IsMachine)
		if len(skipped) > 0 { // Nobody would see a note, and the group may be one that is excluded.
			return nil, 0, fmt.Errorf("line %d: %s", skipped[0].Line, skipped[0].Reason)
		}
		return names, s.life(out), err
	})
	if err != nil {
		return nil, fmt.Errorf("source %s: group %q: %w", source, group, err)
	}
	return names, nil
}

// Listing describes one source.
type Listing struct {
	Name   string
	File   string
	Groups []string // sorted; nil when Err is set
	Err    error
}

// List asks every source for its groups, and returns the sources sorted by name. A missing directory has
// no sources.
func (s *Sources) List(ctx context.Context) ([]Listing, error) {
	entries, err := os.ReadDir(s.opt.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list the group sources: %w", err)
	}
	var out []Listing
	for _, e := range entries {
		if !isSource(e.Name()) {
			continue
		}
		if len(out) == maxSources {
			out = append(out, Listing{Name: e.Name(), File: filepath.Join(s.opt.Dir, e.Name()), Err: fmt.Errorf("there are more than %d group sources", maxSources)})
			break
		}
		out = append(out, Listing{Name: e.Name(), File: filepath.Join(s.opt.Dir, e.Name())})
	}
	var wg sync.WaitGroup
	for i := range out {
		if out[i].Err == nil {
			wg.Go(func() { out[i].Groups, out[i].Err = s.list(ctx, out[i].Name) })
		}
	}
	wg.Wait()
	return out, nil
}

func (s *Sources) list(ctx context.Context, source string) ([]string, error) {
	k, err := s.key(source)
	if err != nil {
		return nil, err
	}
	k.what = "list"
	return s.ask(ctx, k, func(ctx context.Context) ([]string, time.Duration, error) {
		out, err := s.run(ctx, k.file, "list")
		if err != nil {
			return nil, 0, err
		}
		var names []string
		for line := range strings.Lines(string(out)) {
			line, _, _ = strings.Cut(line, "#")
			for _, w := range strings.FieldsFunc(line, func(r rune) bool { return r == ',' || r == ' ' || r == '\t' || r == '\r' || r == '\n' }) {
				if _, err := target.GroupRef(source + "/" + w); err != nil {
					return nil, 0, fmt.Errorf("it lists %.80q, which is not a valid group name", w)
				}
				names = append(names, w)
			}
		}
		slices.Sort(names)
		return slices.Compact(names), s.life(out), nil
	})
}

// isSource reports whether a file name is a valid source name.
func isSource(name string) bool {
	low, err := target.GroupName(name)
	return err == nil && low == name && name[0] != '.'
}

// life returns an answer's cache time. A comment before the first name can override the default.
func (s *Sources) life(out []byte) time.Duration {
	for line := range strings.Lines(string(out[:min(len(out), 4096)])) {
		text, ok := strings.CutPrefix(strings.TrimSpace(line), "#")
		if !ok {
			break
		}
		if v, ok := strings.CutPrefix(strings.TrimSpace(text), "life:"); ok {
			if d, err := input.Duration(v); err == nil {
				return min(d, maxLife)
			}
		}
	}
	return s.opt.Life
}

// ask returns the cached answer or calls f. Concurrent callers with the same key share one call.
func (s *Sources) ask(ctx context.Context, k key, f func(context.Context) ([]string, time.Duration, error)) ([]string, error) {
	for {
		s.mu.Lock()
		a, found := s.kept[k]
		if found {
			select {
			case <-a.done:
				found = time.Now().Before(a.until)
			default:
			}
		}
		if !found {
			a = &answer{done: make(chan struct{})}
			s.keep(k, a)
		}
		s.mu.Unlock()
		if !found {
			s.fill(ctx, k, a, f)
			return a.names, a.err
		}
		select {
		case <-a.done:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		if a.err == nil || ctx.Err() != nil || !errors.Is(a.err, errLeft) {
			return a.names, a.err
		}
	}
}

// errLeft marks a call whose caller gave up. The other waiters then retry.
var errLeft = errors.New("the lookup was cancelled")

// fill calls f and publishes the result in a.
func (s *Sources) fill(ctx context.Context, k key, a *answer, f func(context.Context) ([]string, time.Duration, error)) {
	var life time.Duration
	select {
	case s.runs <- struct{}{}:
		a.names, life, a.err = f(ctx)
		<-s.runs
	case <-ctx.Done():
		a.err = context.Cause(ctx)
	}
	switch {
	case ctx.Err() != nil && a.err != nil:
		a.err, life = fmt.Errorf("%w: %w", errLeft, a.err), 0
	case a.err != nil:
		life = failedLife
	}
	a.until = time.Now().Add(life)
	close(a.done)
	if life == 0 {
		s.mu.Lock()
		if s.kept[k] == a {
			delete(s.kept, k)
		}
		s.mu.Unlock()
	}
}

// keep adds an answer to the cache. If the cache is full, it evicts the expired answers and, while it is
// still full, any finished one. The caller holds mu.
func (s *Sources) keep(k key, a *answer) {
	if len(s.kept) >= maxKept {
		now := time.Now()
		for old, o := range s.kept {
			select {
			case <-o.done:
				if now.After(o.until) || len(s.kept) >= maxKept {
					delete(s.kept, old)
				}
			default:
			}
		}
	}
	s.kept[k] = a
}

// key checks that a source's program is safe to run, and returns its identity.
func (s *Sources) key(source string) (key, error) {
	file := filepath.Join(s.opt.Dir, source)
	fi, err := process.SafeFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return key{}, fmt.Errorf("source %s: %w: %s does not exist", source, ErrNoGroup, file)
	}
	if err != nil {
		return key{}, fmt.Errorf("source %s: %s cannot be run: %w", source, file, err)
	}
	st := fi.Sys().(*syscall.Stat_t)
	return key{file: file, inode: st.Ino, mtime: fi.ModTime().UnixNano(), size: fi.Size()}, nil
}
