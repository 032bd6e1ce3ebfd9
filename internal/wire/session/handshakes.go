package session

import (
	"container/list"
	"errors"
	"net"
	"runtime"
	"sync"
	"syscall"
	"time"

	"dominion/internal/sys/linux"
	"dominion/internal/sys/retry"
)

// maxHandshake is how many bytes a peer may send in a handshake. They stay in memory until it ends.
const maxHandshake = 64 << 10

// maxUnanswered is how long a peer may wait for its first answer in a storm. Agents give up after 10 s, so a later
// answer would often be computed in vain. The connections of those who have left would also use up the descriptors.
const maxUnanswered = retry.MaxUnanswered

// stormFrom is the number of waiting peers that makes a storm. Fewer may wait on: a rack that boots from a busy host
// has more patience than agents.
const stormFrom = 256

var (
	errLargeHandshake = errors.New("the handshake is too large")
	errPeerGaveUp     = errors.New("the peer disconnected while its handshake was queued")
)

// handshakeQueue decides which unfinished handshakes compute. When more peers dial than can be served before they give
// up, the order of arrival would spend all work on peers that are about to leave. So a handshake that has been answered
// goes first, and of the others the newest. A handshake holds no slot while it waits for its peer.
type handshakeQueue struct {
	stats *Stats

	mu     sync.Mutex // It guards the fields below, and those of each handshake that say so.
	closed bool
	free   int // It counts the unused slots.
	// Each handshake is in one of these two lists, which begin with the oldest.
	unanswered, answered list.List
	// The handshakes that wait for a slot are also in one of these.
	starting, finishing list.List
}

// handshake is a connection whose handshake is not complete.
type handshake struct {
	queue *handshakeQueue
	conn  net.Conn
	wake  chan bool // It receives true with a slot, and false if the handshake is dropped.

	// The handshake's goroutine owns these.
	accepted time.Time
	timeout  time.Duration
	deadline time.Time
	received int
	hasSlot  bool
	unread   []byte // It holds the byte of awaitHello until TLS reads it.

	// The queue's mutex guards these. Only the handshake's goroutine sets answered.
	answered    bool
	place, turn *list.Element
}

// add registers a connection. At the limit it drops the oldest handshake of the longer list. In a storm that is one for
// which nothing was computed, and peers that stall at either step cannot crowd out those at the other.
func (q *handshakeQueue) add(conn net.Conn, limit int, timeout time.Duration) *handshake {
	now := time.Now()
	h := &handshake{queue: q, conn: conn, wake: make(chan bool, 1), accepted: now, timeout: timeout, deadline: now.Add(timeout)}
	_ = conn.SetDeadline(h.deadline)
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		_ = conn.Close()
		return h
	}
	if q.unanswered.Len()+q.answered.Len() >= limit {
		longer := &q.unanswered
		if q.answered.Len() > longer.Len() {
			longer = &q.answered
		}
		longer.Front().Value.(*handshake).dropLocked()
		q.stats.Dropped.Add(1)
	}
	h.place = q.unanswered.PushBack(h)
	q.stats.Pending.Add(1)
	return h
}

// close drops all handshakes, also later ones.
func (q *handshakeQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for _, l := range []*list.List{&q.unanswered, &q.answered} {
		for l.Len() > 0 {
			l.Front().Value.(*handshake).dropLocked()
		}
	}
}

func (h *handshake) listsLocked() (places, turns *list.List) {
	if h.answered {
		return &h.queue.answered, &h.queue.finishing
	}
	return &h.queue.unanswered, &h.queue.starting
}

func (h *handshake) dropLocked() {
	h.removeLocked()
	if h.turn != nil {
		h.wakeLocked(false)
	}
	_ = h.conn.Close()
}

func (h *handshake) removeLocked() {
	places, _ := h.listsLocked()
	places.Remove(h.place)
	h.place = nil
	h.queue.stats.Pending.Add(-1)
}

func (h *handshake) wakeLocked(slot bool) {
	_, turns := h.listsLocked()
	turns.Remove(h.turn)
	h.turn = nil
	h.wake <- slot
}

// markAnswered records that the peer's hello has been answered. The peer's time begins anew, so that a hello that came
// late is not answered in vain.
func (h *handshake) markAnswered() {
	q := h.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if !h.answered && h.place != nil {
		q.unanswered.Remove(h.place)
		h.answered, h.place = true, q.answered.PushBack(h)
		h.deadline = time.Now().Add(h.timeout)
		_ = h.conn.SetDeadline(h.deadline)
		q.stats.Answered.Add(1)
	}
}

// finish takes the handshake out of the queue. It returns false if it was dropped before.
func (h *handshake) finish() (kept bool) {
	h.releaseSlot()
	h.queue.mu.Lock()
	defer h.queue.mu.Unlock()
	if kept = h.place != nil; kept {
		h.removeLocked()
	}
	return kept
}

// awaitHello returns when the peer has begun to speak, and has its turn. A storm waits here, before TLS has allocated
// its buffers and deepened the stack.
func (h *handshake) awaitHello() error {
	first := make([]byte, 1)
	n, err := h.read(first)
	h.unread = first[:n]
	return err
}

// read reads from the peer without a slot, and returns with one.
func (h *handshake) read(p []byte) (int, error) {
	if n := copy(p, h.unread); n > 0 {
		h.unread = nil
		return n, nil
	}
	h.releaseSlot()
	if h.received > maxHandshake {
		return 0, errLargeHandshake
	}
	n, err := h.conn.Read(p)
	if err != nil {
		return n, err
	}
	h.received += n
	if err := h.awaitSlot(); err != nil {
		return 0, err
	}
	// Handshakes rarely block while they compute. Without this they would queue in Go's scheduler instead of here,
	// in the order of arrival and ahead of the sessions.
	runtime.Gosched()
	return n, nil
}

func (h *handshake) awaitSlot() error {
	q := h.queue
	q.mu.Lock()
	switch {
	case h.place == nil:
		q.mu.Unlock()
		return net.ErrClosed
	case q.free > 0:
		q.free--
		q.mu.Unlock()
		h.hasSlot = true
		return nil
	}
	_, turns := h.listsLocked()
	h.turn = turns.PushBack(h)
	q.mu.Unlock()
	began := time.Now()
	if !h.answered {
		defer time.AfterFunc(maxUnanswered-began.Sub(h.accepted), h.dropIfWaiting).Stop()
	}
	if h.hasSlot = <-h.wake; !h.hasSlot {
		return net.ErrClosed
	}
	if !h.answered && hasHungUp(h.conn) {
		return errPeerGaveUp
	}
	h.deadline = h.deadline.Add(time.Since(began)) // The wait is not the peer's fault.
	return h.conn.SetDeadline(h.deadline)
}

func (h *handshake) dropIfWaiting() {
	h.queue.mu.Lock()
	defer h.queue.mu.Unlock()
	if h.turn != nil && !h.answered && h.queue.starting.Len() >= stormFrom {
		h.dropLocked()
		h.queue.stats.Dropped.Add(1)
	}
}

func (h *handshake) releaseSlot() {
	if !h.hasSlot {
		return
	}
	h.hasSlot = false
	q := h.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.finishing.Len() > 0:
		q.finishing.Front().Value.(*handshake).wakeLocked(true)
	case q.starting.Len() > 0:
		q.starting.Back().Value.(*handshake).wakeLocked(true)
	default:
		q.free++
	}
}

// hasHungUp reports whether the peer has closed the connection, even if some of its bytes are unread.
func hasHungUp(conn net.Conn) (closed bool) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { closed = linux.PeerClosed(fd) }) // The next read reports a closed socket.
	}
	return closed
}
