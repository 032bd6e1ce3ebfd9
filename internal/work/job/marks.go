package job

import (
	"maps"
	"slices"
	"sync"
)

// marks is a set of peers that have reported something about their calls.
type marks struct {
	first chan struct{} // first is closed with the first mark.

	mu    sync.Mutex
	peers map[string]bool
}

func newMarks() *marks { return &marks{first: make(chan struct{})} }

func (m *marks) add(peer string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.peers == nil {
		m.peers = make(map[string]bool)
		close(m.first)
	}
	m.peers[peer] = true
}

func (m *marks) has(peer string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.peers[peer]
}

// take reports whether peer has a mark, and clears it.
func (m *marks) take(peer string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer delete(m.peers, peer)
	return m.peers[peer]
}

func (m *marks) list() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.peers))
}
