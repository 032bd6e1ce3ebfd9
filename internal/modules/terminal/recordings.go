package terminal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/statefile"
	"dominion/internal/sys/wallclock"
	"dominion/internal/trust/pki"
)

// Policy says which terminals a machine records.
type Policy string

// The policies.
const (
	Always Policy = "always"
	Never  Policy = "never"
	Choice Policy = "choice" // those whose order asks for it
)

// Settings are a machine's rules for recordings.
type Settings struct {
	Policy  Policy
	Keep    time.Duration // zero: for ever
	MaxSize int64         // bytes of all recordings
}

// Paths in the agent's state directory.
const (
	recordingsDir = "recordings"
	suffix        = ".cast"
	clockFile     = recordingsDir + "/clock" // a wallclock.Mark in JSON
)

// DirRecordings is in the agent's state directory. The agent sends a recording as it is, and never decodes it.
var DirRecordings = statefile.Declare[Recordings](recordingsDir, statefile.Ignore, statefile.OfMachine).Entry

// Recordings keeps the files of recordings within their limits of age and size.
type Recordings struct {
	dir      *pki.Dir
	settings Settings
	now      func() time.Time
	log      *slog.Logger

	mu      sync.Mutex
	size    int64           // of all files, as last counted, plus the bytes written since
	writing map[string]bool // paths of the recordings of open terminals
}

// NewRecordings returns the recordings in an agent's state directory. It does not read the disk.
func NewRecordings(dir *pki.Dir, s Settings, now func() time.Time, log *slog.Logger) *Recordings {
	return &Recordings{dir: dir, settings: s, now: now, log: log, writing: make(map[string]bool)}
}

func pathOf(job call.JobID) string { return recordingsDir + "/" + job.String() + suffix }

// decide reports whether a terminal is recorded.
func (r *Recordings) decide(asked bool) (bool, error) {
	if asked && r.settings.Policy == Never {
		return false, call.Errorf(call.Denied, "terminal recording is disabled on this machine (terminal.record: "+
			"never); omit --record")
	}
	return asked || r.settings.Policy == Always, nil
}

func (r *Recordings) open(job call.JobID) (*os.File, error) {
	if r.dir == nil {
		return nil, fs.ErrNotExist
	}
	return r.dir.Root().Open(pathOf(job))
}

// createFile creates a recording's file, and protects it from removal until closed is called.
func (r *Recordings) createFile(path string) (*os.File, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.dir.Root().MkdirAll(recordingsDir, 0o700); err != nil {
		return nil, err
	}
	r.prune(time.Time{}, 0) // counts the files
	f, err := r.dir.Root().OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		r.writing[path] = true
	}
	return f, err
}

func (r *Recordings) closed(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.writing, path)
}

// reserve makes room for n more bytes.
func (r *Recordings) reserve(n int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.size+n > r.settings.MaxSize {
		r.prune(time.Time{}, n)
	}
	if r.size+n > r.settings.MaxSize {
		return fmt.Errorf("the recordings of open terminals have reached the limit of %d bytes (terminal.keep_size)",
			r.settings.MaxSize)
	}
	r.size += n
	return nil
}

// prune removes the recordings that ended before a time, and then the oldest until room bytes are free.
// It reports whether there was any recording. The caller holds r.mu.
func (r *Recordings) prune(before time.Time, room int64) bool {
	root := r.dir.Root()
	entries, err := fs.ReadDir(root.FS(), recordingsDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("cannot list the terminal recordings", "error", err)
	}
	var files []fs.FileInfo
	r.size = 0
	for _, e := range entries {
		if info, err := root.Lstat(recordingsDir + "/" + e.Name()); err == nil && strings.HasSuffix(e.Name(), suffix) {
			files, r.size = append(files, info), r.size+info.Size()
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, f := range files {
		path := recordingsDir + "/" + f.Name()
		if r.writing[path] || !f.ModTime().Before(before) && r.size+room <= r.settings.MaxSize {
			continue
		}
		if err := root.Remove(path); err != nil {
			r.log.Warn("cannot remove a terminal recording", "error", err)
			continue
		}
		r.size -= f.Size()
		r.log.Info("recording removed", "job", strings.TrimSuffix(f.Name(), suffix), "ended", f.ModTime().UTC().Format(time.RFC3339))
	}
	return len(files) > 0
}

// Run removes old recordings until ctx ends. After a jump of the clock it waits for a day, also across a
// restart.
func (r *Recordings) Run(ctx context.Context) {
	if r.settings.Keep == 0 {
		return
	}
	var last wallclock.Mark
	if b, err := r.dir.ReadFile(clockFile); err == nil {
		_ = json.Unmarshal(b, &last) // a damaged mark counts as none
	}
	clock := wallclock.New(wallclock.Of(r.now), last)
	for {
		r.removeOld(clock)
		if await.Sleep(ctx, min(time.Hour, max(r.settings.Keep/10, time.Second))) != nil {
			return
		}
	}
}

func (r *Recordings) removeOld(clock *wallclock.Watch) {
	var before time.Time
	if now, sure := clock.Look(); sure {
		before = now.Add(-r.settings.Keep)
	}
	r.mu.Lock()
	some := r.prune(before, 0)
	r.mu.Unlock()
	if !some {
		return
	}
	b, err := json.Marshal(clock.Mark())
	if err == nil {
		err = r.dir.ReplaceFile(clockFile, b)
	}
	if err != nil {
		r.log.Warn("cannot save the clock state for expiring recordings", "error", err)
	}
}
