package session

import (
	"cmp"
	"container/list"
	"sync"

	"dominion/internal/wire/compress"
)

// Windows of streams, in bytes.
const (
	MaxWindow     = 256 << 10 // largest window of one stream, unless the sender asks for more
	MaxLongWindow = 8 << 20   // largest window of one stream on a long link
	MinWindow     = 32 << 10  // initial window of a stream
	DefaultPool   = 256 << 20 // all windows of a process
)

// Pool bounds the memory of all streams of a process. An incoming stream holds a part of the pool, its
// window, until it ends. A window starts at MinWindow and doubles with use, as long as a quarter of the
// pool stays free for new streams. If the pool is empty, a stream queues without credit, so its sender
// waits too. A queued stream holds nothing, so it blocks no other stream.
//
// Windows for long links and advances for calls come only from what is spare: the first half and the first quarter.
type Pool struct {
	compression *compress.Budget // compression is shared by the streams that the process sends.

	mu    sync.Mutex
	size  int
	free  int
	queue list.List // of *Stream, waiting for MinWindow
}

// NewPool makes a pool of size bytes; at least one MaxWindow, zero means DefaultPool.
func NewPool(size int) *Pool {
	size = cmp.Or(size, DefaultPool)
	size = max(size, MaxWindow)
	return &Pool{compression: compress.NewBudget(), size: size, free: size}
}

// Free returns the bytes that no stream holds, and the number of streams that wait.
func (p *Pool) Free() (bytes, waiting int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.free, p.queue.Len()
}

// begin takes MinWindow for st and returns true, or queues st. The goroutine that later frees enough
// memory calls st.granted.
func (p *Pool) begin(st *Stream) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.queue.Len() == 0 && p.free >= MinWindow {
		p.free -= MinWindow
		return true
	}
	st.turn = p.queue.PushBack(st)
	return false
}

// grow takes n more bytes if enough stay free for new streams.
func (p *Pool) grow(n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.queue.Len() > 0 || p.free-n < p.size/4 {
		return false
	}
	p.free -= n
	return true
}

// takeSpare takes up to n bytes, of those that are free beyond the given quarters of the pool. It takes at most a
// quarter of them, so that later streams get some too. The result is zero or at least MinWindow.
func (p *Pool) takeSpare(n, quartersKept int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n = min(n, (p.free-p.size/4*quartersKept)/4)
	if n < MinWindow {
		return 0
	}
	p.free -= n
	return n
}

// end removes st from the queue, and frees the bytes that it held.
func (p *Pool) end(st *Stream, held int) {
	p.mu.Lock()
	if st.turn != nil {
		p.queue.Remove(st.turn)
		st.turn = nil
	}
	p.mu.Unlock()
	p.release(held)
}

// release frees n bytes, and grants windows to queued streams. The caller holds no lock.
func (p *Pool) release(n int) {
	if n == 0 {
		return
	}
	p.mu.Lock()
	p.free += n
	var next []*Stream
	for p.free >= MinWindow && p.queue.Len() > 0 {
		st := p.queue.Remove(p.queue.Front()).(*Stream)
		st.turn = nil
		p.free -= MinWindow
		next = append(next, st)
	}
	p.mu.Unlock()
	for _, st := range next {
		st.granted()
	}
}
