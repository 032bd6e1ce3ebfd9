package statcache

import (
	"bytes"
	"encoding/binary"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Limits. Users choose where their links lead, and all programs of root share the kernel's limit on watches.
const (
	maxPaths   = 1000 // paths that are remembered
	maxWatches = 3000
	maxSteps   = 32 // folders and links on the way to one file
)

// A cause is what an event names: an entry of a watched folder or, with an empty name, the watched file itself.
type cause struct {
	watch int32
	name  string
}

// A Cache is safe for concurrent use. It holds no lock while it asks a file system, which may hang.
type Cache struct {
	events *os.File // events is the inotify instance. It is nil if the kernel gave none.

	mu         sync.Mutex
	mounts     int                        // mounts is the open mount table, or -1 after Close.
	stats      map[string]*syscall.Stat_t // A nil value marks a path that cannot be watched.
	dependents map[cause]map[string]bool
	watches    map[int32]bool
	// epoch grows whenever events are taken or results dropped. A result that was found meanwhile may have missed its
	// event.
	epoch uint64
}

// New returns an empty cache.
func New() *Cache {
	c := &Cache{
		mounts: -1, stats: make(map[string]*syscall.Stat_t), dependents: make(map[cause]map[string]bool),
		watches: make(map[int32]bool),
	}

	// Both descriptors stay out of Go's poller, so that events do not wake an idle process.
	events, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		return c
	}
	mounts, err := unix.Open("/proc/self/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		_ = unix.Close(events)
		return c
	}
	c.events, c.mounts = os.NewFile(uintptr(events), "inotify"), mounts
	return c
}

// Stat returns the state of a file as it was at the last Refresh, or later. It follows links. After an error the state
// is zero.
func (c *Cache) Stat(path string) (st syscall.Stat_t) {
	c.mu.Lock()
	known, isKnown := c.stats[path]
	epoch, hasRoom := c.epoch, c.mounts >= 0 && len(c.stats) < maxPaths && len(c.watches) < maxWatches
	c.mu.Unlock()
	if known != nil {
		return *known
	}
	if isKnown || !hasRoom {
		_ = syscall.Stat(path, &st)
		return st
	}

	causes, isWatched := c.watchPath(path)
	err := syscall.Stat(path, &st)

	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case epoch != c.epoch:
	case isWatched && (err == nil || isMissing(err)):
		c.stats[path] = new(st)
		c.addDependentLocked(path, causes)
	default:
		c.stats[path] = nil
	}
	return st
}

func (c *Cache) addDependentLocked(path string, causes []cause) {
	for _, by := range causes {
		if c.dependents[by] == nil {
			c.dependents[by] = make(map[string]bool)
		}
		c.dependents[by][path] = true
	}
}

// Refresh drops the results that changes have outdated. It never blocks.
func (c *Cache) Refresh() {
	c.mu.Lock()
	defer c.mu.Unlock()

	// The kernel queues 16,384 events at most. More rounds than these mean that they come as fast as they are read.
	const maxRounds = 100
	for range maxRounds {
		if c.mounts < 0 || !c.takeEventsLocked() {
			return
		}
	}
	c.dropAllLocked()
}

// takeEventsLocked handles some events, and reports whether there may be more.
func (c *Cache) takeEventsLocked() bool {
	fds := []unix.PollFd{{Fd: int32(c.events.Fd()), Events: unix.POLLIN}, {Fd: int32(c.mounts), Events: unix.POLLPRI}}
	if _, err := unix.Poll(fds, 0); err != nil || fds[1].Revents != 0 {
		c.dropAllLocked()
	}
	if fds[0].Revents == 0 {
		return false
	}

	c.epoch++
	buf := make([]byte, 16<<10)
	n, err := c.events.Read(buf)
	if err != nil {
		c.dropAllLocked()
		return false
	}
	for rest := buf[:n]; len(rest) >= unix.SizeofInotifyEvent; {
		watch, mask := int32(binary.NativeEndian.Uint32(rest)), binary.NativeEndian.Uint32(rest[4:])
		end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(rest[12:]))
		name := string(bytes.TrimRight(rest[unix.SizeofInotifyEvent:end], "\x00"))
		rest = rest[end:]

		if mask&unix.IN_Q_OVERFLOW != 0 {
			c.dropAllLocked()
		}
		if mask&unix.IN_IGNORED != 0 {
			delete(c.watches, watch)
		}
		c.dropLocked(cause{watch, name})
		c.dropLocked(cause{watch, ""})
	}
	return true
}

func (c *Cache) dropLocked(by cause) {
	for path := range c.dependents[by] {
		delete(c.stats, path)
	}
	delete(c.dependents, by)
}

func (c *Cache) dropAllLocked() {
	c.epoch++
	clear(c.stats)
	clear(c.dependents)
}

// Clear drops all results. That finds the few changes that inotify does not report, such as a write through a mapping
// that stays open.
func (c *Cache) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropAllLocked()
}

// Close ends the watches. Stat then asks the file system each time.
func (c *Cache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mounts < 0 {
		return
	}

	_ = unix.Close(c.mounts) // Neither has anything to flush.
	_ = c.events.Close()
	c.mounts = -1
	c.dropAllLocked()
}
