package process

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"syscall"

	"dominion/internal/sys/statefile"
)

// FileRunning has the programs that the agent is running.
var FileRunning = statefile.Declare[runningPrograms]("running", statefile.Ignore, statefile.OfMachine)

// runningPrograms is the first JSON value in FileRunning. The remains of longer values may follow it.
type runningPrograms struct {
	// Owner names the boot and the file. The programs of another boot are gone, and those in a copy of the file
	// belong to another agent.
	Owner    string   `json:"owner"`
	Programs programs `json:"programs"`
}

// Tracker lists the running programs in a file, so that the agent's next process can kill them after a crash. It omits
// terminals and Detached programs. The file is never synced, because no program survives a power cut.
type Tracker struct {
	mu      sync.Mutex
	file    *os.File
	running runningPrograms
}

// OpenTracker kills what is left of the programs that an earlier process was running. The caller must hold the lock of
// the state directory.
func OpenTracker(state *os.Root, log *slog.Logger) (*Tracker, error) {
	file, err := state.OpenFile(FileRunning.Name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	t := &Tracker{file: file, running: runningPrograms{Owner: describeOwner(file), Programs: programs{}}}

	var earlier runningPrograms
	isOurs := json.NewDecoder(file).Decode(&earlier) == nil && earlier.Owner == t.running.Owner
	if isOurs && !killLeftovers(earlier.Programs) {
		log.Warn("processes of interrupted commands have not exited yet")
	}
	t.save()
	return t, nil
}

func describeOwner(file *os.File) string {
	var stat syscall.Stat_t
	_ = syscall.Fstat(int(file.Fd()), &stat)                  // The file is open.
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // Without /proc nothing is killed.
	return fmt.Sprintf("%.36s %d %d", boot, stat.Dev, stat.Ino)
}

// Close closes the file. t may be nil.
func (t *Tracker) Close() {
	if t != nil {
		t.file.Close()
	}
}

type trackerKey struct{}

// WithTracker returns a context in which [Runner.Run] lists its program in t, unless t is nil.
func WithTracker(ctx context.Context, t *Tracker) context.Context {
	return context.WithValue(ctx, trackerKey{}, t)
}

// add lists a program. t may be nil.
func (t *Tracker) add(tag string, first leader) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running.Programs[tag] = first
	t.save()
}

// remove forgets a program, so that its background processes stay. t may be nil.
func (t *Tracker) remove(tag string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.running.Programs, tag)
	t.save()
}

// save overwrites the file in place, which takes one system call and usually works on a full disk.
func (t *Tracker) save() {
	content, _ := json.Marshal(t.running) // It has only strings and numbers.
	if _, err := t.file.WriteAt(content, 0); err != nil {
		_ = t.file.Truncate(0) // An outdated list would cost a finished command its daemons.
	}
}
