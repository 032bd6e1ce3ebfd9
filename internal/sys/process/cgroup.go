package process

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/mountinfo"
)

const (
	groupPrefix = "dominion-" // begins the name of every cgroup made here
	sweepMost   = 16          // old cgroups that one call tries to remove
)

// Timing of the wait for a cgroup to empty.
const (
	emptyTick = 10 * time.Millisecond // poll interval
	emptyTime = time.Second           // timeout after SIGKILL; a later sweep removes the cgroup
)

// Cgroup returns this process's directory in the version 2 hierarchy (cgroups(7)), which may be mounted
// beside version 1. Each call gets its own cgroup below it. The error explains why that is not possible
// here. Calls then run with only a process group.
//
// A subreaper could find a call's processes too, but every daemon that a command starts would then stay
// the agent's child.
func Cgroup() (string, error) {
	if dir := lastCgroup.Load(); dir != nil && unix.Faccessat(unix.AT_FDCWD, *dir, unix.W_OK, unix.AT_EACCESS) == nil {
		return *dir, nil
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return "", fmt.Errorf("find the cgroup of this process: %w", err)
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", fmt.Errorf("find the cgroup of this process: %w", err)
	}
	dir, err := ownCgroup(mounts, own)
	if err != nil {
		return "", fmt.Errorf("find the cgroup of this process: %w", err)
	}
	if err := unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS); err != nil {
		return "", fmt.Errorf("cgroup %s: %w", dir, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "cgroup.procs")); err != nil {
		return "", fmt.Errorf("cgroup %s: %w", dir, err)
	}
	lastCgroup.Store(&dir)
	return dir, nil
}

// lastCgroup caches the result of Cgroup while that directory exists, because every command needs it and
// /proc is slow to read. If this process is moved, commands stay below the first cgroup.
var lastCgroup atomic.Pointer[string]

// ownCgroup finds the directory in the texts of /proc/self/mountinfo (proc(5))
// and /proc/self/cgroup (cgroups(7)).
func ownCgroup(mounts, own []byte) (string, error) {
	path := ""
	for line := range strings.Lines(string(own)) {
		if p, ok := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "0::"); ok {
			path = p
		}
	}
	if !strings.HasPrefix(path, "/") || strings.Contains(path+"/", "/../") {
		return "", fmt.Errorf("the process is not in a visible cgroup v2 hierarchy (%q)", path)
	}
	table, err := mountinfo.Parse(mounts)
	if err != nil {
		return "", err
	}
	for _, m := range table {
		below, isBelow := strings.CutPrefix(path+"/", strings.TrimSuffix(m.Root, "/")+"/")
		if m.Type == "cgroup2" && isBelow {
			return filepath.Join(m.Point, below), nil
		}
	}
	return "", errors.New("no cgroup v2 hierarchy is mounted")
}

// group is the cgroup of one call.
type group struct {
	dir string
	// file is the directory. It is locked (flock(2)) during the call, so that no sweep removes it while it
	// is empty.
	file *os.File
}

// sweptFor holds the job of the last sweep. The steps of one job need only one.
var sweptFor atomic.Value

// tidyHome holds the home below which the last sweep found nothing, unless a call has left its cgroup since.
var tidyHome atomic.Value

// newGroup creates a cgroup below home. It first sweeps the empty cgroups of earlier calls, if there may be any.
func newGroup(home string, job call.JobID) (*group, error) {
	if tidyHome.Load() != home && (sweptFor.Swap(job) != job || job.IsZero()) {
		sweep(home)
	}
	for range 10 { // a sweep can remove the directory before we lock it
		dir, err := os.MkdirTemp(home, groupPrefix+job.String()+"-*")
		if err != nil {
			return nil, err
		}
		f, err := lockDir(dir)
		if err == nil {
			return &group{dir: dir, file: f}, nil
		}
		if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return nil, fmt.Errorf("create a cgroup under %s: another program keeps removing it", home)
}

// lockDir opens and locks a directory. It fails if the directory is gone or already locked.
func lockDir(dir string) (*os.File, error) {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_CLOEXEC, 0) // os.Open would also add it to the poller
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), dir)
	if err = syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
		var held, there os.FileInfo
		if held, err = f.Stat(); err == nil {
			if there, err = os.Stat(dir); err == nil && !os.SameFile(held, there) {
				err = fs.ErrNotExist
			}
		}
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// sweep removes the empty cgroups of earlier calls. It tries only a random few, because there may be many,
// and many calls may start at once. The kernel refuses to remove a populated cgroup.
func sweep(home string) {
	tidyHome.Store(home)
	entries, err := os.ReadDir(home)
	if err != nil {
		return
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() || !strings.HasPrefix(e.Name(), groupPrefix) })
	for i := range min(sweepMost, len(entries)) {
		j := i + rand.IntN(len(entries)-i)
		entries[i], entries[j] = entries[j], entries[i]
		dir := filepath.Join(home, entries[i].Name())
		if f, err := lockDir(dir); err == nil { // otherwise a call is using it
			tidyHome.Store("") // There may be more, or this one may stay.
			removeEmpty(dir)
			f.Close()
		}
	}
}

// removeEmpty removes a cgroup and any cgroups below it, except those that are populated. It reports whether all went.
func removeEmpty(dir string) bool {
	if unix.Rmdir(dir) == nil { // few commands create their own cgroups
		return true
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false
	}
	for _, e := range entries {
		if e.IsDir() {
			removeEmpty(filepath.Join(dir, e.Name()))
		}
	}
	return unix.Rmdir(dir) == nil // EBUSY: still populated
}

// release removes the cgroup if it is empty, and otherwise leaves it for a later sweep.
func (g *group) release() {
	if g == nil {
		return
	}
	isRemoved := removeEmpty(g.dir)
	g.file.Close()
	if !isRemoved {
		tidyHome.Store("")
	}
}

// empty reports whether the cgroup and those below it have no processes.
func (g *group) empty() bool {
	if g == nil {
		return true
	}
	b, err := os.ReadFile(filepath.Join(g.dir, "cgroup.events"))
	return err != nil || bytes.Contains(b, []byte("populated 0"))
}

// kill kills every process in the cgroup, including those that fork in the meantime. It waits at most
// emptyTime for the cgroup to empty.
func (g *group) kill() {
	if g == nil || g.empty() {
		return
	}
	// cgroup.kill (Linux 5.14) misses nothing, not even concurrent forks.
	whole := os.WriteFile(filepath.Join(g.dir, "cgroup.kill"), []byte("1"), 0) == nil
	tick := time.NewTicker(emptyTick)
	defer tick.Stop()
	for late := time.After(emptyTime); !g.empty(); {
		if !whole {
			g.signal(syscall.SIGKILL, 0)
		}
		select {
		case <-tick.C:
		case <-late:
			return
		}
	}
}

// signal signals every process in the cgroup and below it. It skips the process group except, which the
// caller has already signalled.
func (g *group) signal(sig syscall.Signal, except int) {
	if g == nil {
		return
	}
	for _, pid := range g.processes() {
		g.signalOne(int(pid), sig, except)
	}
}

// processes lists the processes in the cgroup and below it.
func (g *group) processes() (pids []uint32) {
	_ = filepath.WalkDir(g.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return nil // removed in the meantime
		}
		b, err := os.ReadFile(filepath.Join(path, "cgroup.procs"))
		if err != nil {
			return nil
		}
		for line := range strings.Lines(string(b)) {
			pid, err := strconv.Atoi(strings.TrimSpace(line))
			if err == nil && pid > 1 { // 0: a process in another PID namespace
				pids = append(pids, uint32(pid))
			}
		}
		return nil
	})
	return pids
}

// signalOne is safe against pid reuse: it takes a pidfd first, and then checks the process's cgroup.
func (g *group) signalOne(pid int, sig syscall.Signal, except int) {
	p, err := os.FindProcess(pid) // holds a pidfd if the process exists
	if err != nil {
		return
	}
	defer p.Release() //nolint:errcheck // it only closes the pidfd
	if pg, err := syscall.Getpgid(pid); err != nil || except != 0 && pg == except {
		return
	}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil || !bytes.Contains(b, []byte("/"+filepath.Base(g.dir))) {
		return
	}
	_ = p.Signal(sig) // it may have exited
}
