package store

import (
	"slices"
	"sync"
)

// maxLogged is the number of changes after which a ChangeLog starts anew.
const maxLogged = 1 << 16

// ChangeLog remembers, in memory, which names have changed lately. Each change raises its version.
type ChangeLog struct {
	mu      sync.Mutex
	names   []string
	dropped int // dropped is the version before the first of names.
}

// Add notes changes. Readers must already be able to see them.
func (l *ChangeLog) Add(names ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.names) > maxLogged {
		l.names, l.dropped = nil, l.dropped+len(l.names)
	}
	l.names = append(l.names, names...)
}

// Version grows with each change.
func (l *ChangeLog) Version() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.dropped + len(l.names)
}

// ListSince returns the names that have changed after a version, with repeats, and the present version. isComplete is
// false if the log has forgotten some of them.
func (l *ChangeLog) ListSince(version int) (names []string, now int, isComplete bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.names[max(0, version-l.dropped):]), l.dropped + len(l.names), version >= l.dropped
}
