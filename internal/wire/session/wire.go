package session

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dominion/internal/sys/linux"
	"dominion/internal/wire/batch"
)

// Errors that end a session because the peer does not read.
var (
	// ErrSlow ends a session whose peer reads so slowly that the write queue overflows.
	ErrSlow = errors.New("the peer is reading too slowly: the send queue is full")
	// ErrStalled ends a session whose peer accepted no byte for Limits.Stall.
	ErrStalled = errors.New("the peer has stopped reading: sending timed out")
)

const (
	drainPiece = 64 << 10  // bytes of one blocking write
	softQueue  = 128 << 10 // streams wait while more than this is queued
)

// wire sits below TLS, because a crypto/tls connection is unusable after a write timeout. Until queue is
// called it passes everything through, as handshakes and HTTP need. After that Write never blocks. It
// tries one write(2) and puts the rest in a bounded queue. A goroutine drains the queue and exits when it
// is empty.
type wire struct {
	net.Conn
	dialled bool         // this side opened the connection
	client  *net.TCPAddr // from a balancer's PROXY header, or nil

	handshake *handshake // It is nil unless a Listener's handshake is under way.

	received atomic.Uint32 // received counts the bytes that Read has returned, and wraps around.
	duplexes atomic.Int32  // open on this session
	ahead    batch.Ahead   // ahead reads from Conn, and belongs to the reader.

	mu       sync.Mutex // guards the fields below
	live     bool       // queue was called
	draining bool       // the goroutine runs
	finished bool       // FIN follows the last byte
	err      error      // why nothing can be written any more
	held     *[]byte    // collects the writes between hold and release
	backlog  []byte     // not yet taken by the goroutine
	waiting  int        // bytes in backlog, plus those that the goroutine has taken but not written
	limit    int
	stall    time.Duration
	stats    *Stats
	raw      syscall.RawConn // nil: everything is queued
	try      func(fd uintptr) bool
	tryBytes []byte
	tryN     int
	tryErr   error
	room     chan struct{} // one token: its holder may write DATA; nil until the first stream
	owed     bool          // the token comes back when the queue is short again
	running  sync.WaitGroup
}

// Wrap prepares a connection for TLS and New. dialled is true if this side opened it. Dial and Listener
// wrap their own connections.
func Wrap(c net.Conn, dialled bool) net.Conn {
	return &wire{Conn: c, ahead: batch.Ahead{Conn: c}, dialled: dialled}
}

// queue makes Write non-blocking. No write may be in progress.
func (w *wire) queue(limit int, stall time.Duration, stats *Stats) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.live, w.limit, w.stall, w.stats = true, limit, stall, stats
	sc, ok := w.Conn.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return
	}
	w.raw = raw
	w.try = func(fd uintptr) bool {
		if len(w.tryBytes) > dataChunk || w.duplexes.Load() > 0 { // see batch.Direct
			w.tryN, w.tryErr = linux.WriteNow(fd, w.tryBytes)
			return true
		}
		for {
			w.tryN, w.tryErr = syscall.Write(int(fd), w.tryBytes)
			if !errors.Is(w.tryErr, syscall.EINTR) {
				return true
			}
		}
	}
}

// Read implements net.Conn.
func (w *wire) Read(p []byte) (int, error) {
	n, err := w.readNext(p)
	w.received.Add(uint32(n))
	return n, err
}

func (w *wire) readNext(p []byte) (int, error) {
	if w.handshake != nil {
		return w.handshake.read(p)
	}
	if w.duplexes.Load() > 0 {
		w.ahead.Expect()
	}
	return w.ahead.Read(p)
}

// Write implements net.Conn. It keeps no reference to p.
func (w *wire) Write(p []byte) (int, error) {
	if !w.live { // set before the first concurrent writer exists
		if w.handshake != nil {
			w.handshake.markAnswered()
		}
		return w.Conn.Write(p)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writeLocked(p)
}

func (w *wire) writeLocked(p []byte) (int, error) {
	if w.err != nil {
		return 0, w.err
	}
	if w.held != nil {
		*w.held = append(*w.held, p...)
		return len(p), nil
	}
	n := 0
	if !w.draining && w.raw != nil {
		var err error
		if n, err = w.tryWrite(p); err != nil {
			w.failLocked(err)
			return n, err
		}
	}
	if n == len(p) {
		return n, nil
	}
	if w.waiting+len(p)-n > w.limit {
		w.stats.Overflow.Add(1)
		w.failLocked(ErrSlow)
		return n, ErrSlow
	}
	w.backlog = append(w.backlog, p[n:]...)
	w.waiting += len(p) - n
	if !w.draining {
		w.draining = true
		w.stats.Backlogged.Add(1)
		w.running.Go(w.drain)
	}
	return len(p), nil
}

func (w *wire) tryWrite(p []byte) (int, error) {
	w.tryBytes = p
	err := w.raw.Write(w.try)
	w.tryBytes = nil
	if err != nil {
		return 0, err
	}
	if w.tryErr != nil {
		if errors.Is(w.tryErr, syscall.EAGAIN) {
			return 0, nil
		}
		return 0, os.NewSyscallError("write", w.tryErr)
	}
	return w.tryN, nil
}

func (w *wire) drain() {
	for {
		w.mu.Lock()
		todo := w.backlog
		w.backlog = nil
		if w.err != nil || len(todo) == 0 {
			w.draining = false
			_ = w.Conn.SetWriteDeadline(time.Time{}) // or tryWrite would hit the old deadline
			if w.finished {
				w.closeWrite()
			}
			w.mu.Unlock()
			return
		}
		w.mu.Unlock()
		for len(todo) > 0 {
			n, err := w.drainPiece(todo[:min(len(todo), drainPiece)])
			if err != nil {
				break // the outer loop sees w.err and returns
			}
			todo = todo[n:]
		}
	}
}

// drainPiece writes some bytes of p, waiting for at most the stall time for the first one.
func (w *wire) drainPiece(p []byte) (int, error) {
	_ = w.Conn.SetWriteDeadline(time.Now().Add(w.stall))
	n, err := w.Conn.Write(p)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting -= n
	if w.owed && w.waiting < softQueue {
		w.owed = false
		w.room <- struct{}{} // never blocks: there is only one token
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		if n > 0 {
			return n, nil
		}
		if w.err == nil {
			w.stats.Stalled.Add(1)
		}
		err = ErrStalled
	}
	if err != nil {
		w.failLocked(err)
	}
	return n, err
}

// tokens returns the channel that holds the right to write DATA. The holder returns the token with
// giveRoom, so that all streams together queue at most softQueue plus one chunk.
func (w *wire) tokens() chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.room == nil {
		w.room = make(chan struct{}, 1)
		w.room <- struct{}{}
	}
	return w.room
}

// measureRoom returns how many bytes may be added before the queue is longer than softQueue.
func (w *wire) measureRoom() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return softQueue - w.waiting
}

func (w *wire) giveRoom() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting >= softQueue && w.err == nil {
		w.owed = true
		return
	}
	w.room <- struct{}{}
}

// fail closes the connection at once. Only the first error is kept.
func (w *wire) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failLocked(err)
}

func (w *wire) failLocked(err error) {
	if w.err != nil {
		return
	}
	w.err = err
	w.backlog = nil
	_ = w.Conn.Close()
}

// cause returns the error that ended writing, or nil.
func (w *wire) cause() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// finish sends FIN once everything queued is sent.
func (w *wire) finish() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.releaseHeld()
	w.finished = true
	if !w.draining && w.err == nil {
		w.closeWrite()
	}
}

func (w *wire) closeWrite() {
	if c, ok := w.Conn.(interface{ CloseWrite() error }); ok {
		_ = c.CloseWrite() // the reader's deadline ends the session if the peer does not
	}
}

// Close implements net.Conn.
func (w *wire) Close() error {
	w.fail(net.ErrClosed)
	return nil
}

// SetDeadline implements net.Conn. Once writes are queued it is for reading only.
func (w *wire) SetDeadline(t time.Time) error {
	if w.live {
		return w.Conn.SetReadDeadline(t)
	}
	return w.Conn.SetDeadline(t)
}

// SetWriteDeadline implements net.Conn; once writes are queued it does nothing.
func (w *wire) SetWriteDeadline(t time.Time) error {
	if w.live {
		return nil
	}
	return w.Conn.SetWriteDeadline(t)
}
