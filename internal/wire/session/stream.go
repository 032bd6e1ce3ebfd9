package session

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/batch"
	"dominion/internal/wire/compress"
)

// dataChunk is the payload of a DATA frame. With the header it fills exactly one TLS record, so it takes
// one system call.
const dataChunk = 16<<10 - HeaderSize

// ErrStreamClosed is returned by Read and Write after this side closed the stream.
var ErrStreamClosed = errors.New("the stream is closed")

// StreamError is the reason with which the peer closed a stream early.
type StreamError struct{ Reason string }

// Error implements error.
func (e *StreamError) Error() string { return "the peer closed the stream: " + e.Reason }

// Stream carries bytes one way, from the side that opened it. That side uses Write and Close, the other
// side Accept, Read and Close. Only one goroutine may write or read at a time. Any goroutine may call
// Close and CloseWithReason.
type Stream struct {
	s      *Session
	id     uint64
	callID uint64
	name   string
	sender bool
	wake   chan struct{} // signals credit, data or the end
	done   chan struct{} // closed at the end
	turn   *list.Element // in the pool's queue; guarded by the pool's mutex

	encoder compress.Encoder // encoder belongs to the goroutine that writes.

	mu        sync.Mutex // guards the fields below
	err       error      // why it ended; io.EOF if orderly
	credit    int        // bytes that may still be sent or received
	stop      func() bool
	accepted  bool
	window    int // receiver: held from the pool
	maxWindow int // limit of window, and of a sender's credit
	consumed  int // read and not yet granted again
	chunks    []chunk
	released  bool // the window went back to the pool

	maxLongWindow int         // maxLongWindow replaces maxWindow as far as the sender asks for it.
	wasDrained    bool        // wasDrained reports whether the reader has emptied the buffer since the last grant.
	spent         int         // spent is what a sender has written since quiet was set.
	quiet         *time.Timer // quiet runs while a sender has more credit than MaxWindow.
}

// chunk is a pooled frame buffer with bytes not yet read.
type chunk struct {
	buf        *[bufSize]byte
	start, end int
}

func newStream(s *Session, id, callID uint64, name string, sender bool) *Stream {
	return &Stream{
		s: s, id: id, callID: callID, name: name, sender: sender, maxWindow: MaxWindow, maxLongWindow: MaxLongWindow,
		wake: make(chan struct{}, 1), done: make(chan struct{}),
	}
}

// ID returns the stream's id in the session. It is odd if the dialling side opened the stream.
func (st *Stream) ID() uint64 { return st.id }

// CallID returns the id of the call that the stream belongs to.
func (st *Stream) CallID() uint64 { return st.callID }

// Name returns the stream's name, such as "stdout", "stderr" or "result".
func (st *Stream) Name() string { return st.name }

// Session returns the session that carries the stream.
func (st *Stream) Session() *Session { return st.s }

// Done is closed when the stream has ended. A sender with credit learns no sooner that the peer refused the stream.
func (st *Stream) Done() <-chan struct{} { return st.done }

// Open opens a stream to the peer for call callID. Write blocks while the stream has no credit. When ctx
// ends, the stream and a blocked Write end with its cause. The caller must Close the stream. Errors have
// code NoSession, or Busy if too many streams are open.
func (s *Session) Open(ctx context.Context, callID uint64, name string) (*Stream, error) {
	if len(name) == 0 || len(name) > MaxName {
		return nil, call.Errorf(call.Invalid, "stream name %q", name)
	}
	s.mu.Lock()
	if s.over || !s.ready || s.closing.Load() {
		s.mu.Unlock()
		return nil, &call.Error{Code: call.NoSession, Node: s.peer.Name, Detail: "the session is closed"}
	}
	if s.streamsOut.Load() >= int32(s.limits.Streams) {
		s.mu.Unlock()
		return nil, &call.Error{Code: call.Busy, Node: s.peer.Name, Detail: fmt.Sprintf("too many open streams (the "+
			"limit is %d)", s.limits.Streams)}
	}
	st := newStream(s, s.nextStream, callID, name, true)
	st.credit = s.takeAdvance(callID, name)
	open := &fleetpb.Open{CallId: callID, Name: truncate.Bytes(name, MaxName), Credit: uint32(st.credit)}
	s.nextStream += 2
	s.addStream(st)
	s.streamsOut.Add(1)
	// Send under the mutex, so that ids reach the peer in order.
	err := s.send(TypeOpen, st.id, encode(open))
	s.mu.Unlock()
	if err != nil {
		s.fail(err)
		return nil, &call.Error{Code: call.NoSession, Node: s.peer.Name, Detail: err.Error()}
	}
	stop := context.AfterFunc(ctx, func() { st.end(context.Cause(ctx), "cancelled") })
	st.mu.Lock()
	st.stop = stop
	st.watchQuiet()
	st.mu.Unlock()
	return st, nil
}

// addStream is called with s.mu held.
func (s *Session) addStream(st *Stream) {
	if s.streams == nil {
		s.streams = make(map[uint64]*Stream)
	}
	s.streams[st.id] = st
}

// takeStream removes a stream from the session and reports whether it was there.
func (s *Session) takeStream(id uint64) (*Stream, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st, ok := s.streams[id]
	delete(s.streams, id)
	if ok && st.sender {
		s.streamsOut.Add(-1)
	}
	return st, ok
}

func (s *Session) stream(id uint64) *Stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams[id]
}

// known reports whether a stream ever had this id. A frame for an ended stream is late;
// a frame for any other id is a breach.
func (s *Session) known(id uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id&1 == s.nextStream&1 {
		return id < s.nextStream
	}
	return id <= s.lastStream
}

func (s *Session) onOpen(id uint64, body []byte) error {
	m := new(fleetpb.Open)
	if err := decode(TypeOpen, body, m); err != nil {
		return err
	}
	if m.Name == "" || len(m.Name) > MaxName {
		return fmt.Errorf("%w: the OPEN frame has an invalid name length (%d bytes)", ErrProtocol, len(m.Name))
	}
	s.mu.Lock()
	if id&1 == s.nextStream&1 || id <= s.lastStream {
		s.mu.Unlock()
		return fmt.Errorf("%w: the OPEN frame has an invalid stream id (%d)", ErrProtocol, id)
	}
	s.lastStream = id
	full := s.streamsIn.Load() >= int32(s.limits.Streams)
	st := newStream(s, id, m.CallId, m.Name, false)
	if !full {
		st.window = s.claimAdvance(m)
		st.credit = st.window
		full = st.window < int(m.Credit)
	}
	if !full {
		s.addStream(st)
		s.streamsIn.Add(1)
	}
	w := s.waiters[m.CallId].Waiter
	s.mu.Unlock()
	if full {
		s.stats.Busy.Add(1)
		reason := fmt.Sprintf("busy: too many open streams (the limit is %d), or no buffer memory is free",
			s.limits.Streams)
		_ = s.write(TypeClose, id, encode(&fleetpb.Close{Reason: reason}))
		return nil
	}
	s.handOver(w, st)
	st.mu.Lock()
	accepted := st.accepted
	st.mu.Unlock()
	if !accepted {
		st.CloseWithReason("not wanted")
	}
	return nil
}

// Accept takes a stream that the peer opened. The sender gets credit as soon as the pool has a window. The
// caller must read the stream to its end or close it.
func (st *Stream) Accept() {
	st.mu.Lock()
	if st.accepted || st.sender || st.err != nil {
		st.mu.Unlock()
		return
	}
	st.accepted = true
	hasAdvance := st.window > 0
	st.mu.Unlock()
	if !hasAdvance && st.s.pool.begin(st) {
		st.granted()
	}
}

// granted is called when the pool has given MinWindow.
func (st *Stream) granted() {
	st.mu.Lock()
	if st.err != nil {
		st.mu.Unlock()
		st.s.pool.end(st, MinWindow)
		return
	}
	st.window, st.credit = MinWindow, MinWindow
	st.mu.Unlock()
	st.grant(MinWindow)
}

func (st *Stream) grant(n int) {
	_ = st.s.write(TypeCredit, st.id, encode(&fleetpb.Credit{Bytes: uint32(n)})) // an error ends the session, and so the stream
}

func (s *Session) onCredit(id uint64, body []byte) error {
	m := new(fleetpb.Credit)
	if err := decode(TypeCredit, body, m); err != nil {
		return err
	}
	st := s.stream(id)
	if st == nil {
		return s.late(TypeCredit, id)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if !st.sender || m.Bytes == 0 || m.Bytes > MaxDuplexWindow || st.credit+int(m.Bytes) > st.maxLongWindow {
		return fmt.Errorf("%w: invalid CREDIT frame of %d bytes for stream %d", ErrProtocol, m.Bytes, id)
	}
	st.credit += int(m.Bytes)
	st.watchQuiet()
	st.signal()
	return nil
}

func (s *Session) late(t Type, id uint64) error {
	if !s.known(id) {
		return fmt.Errorf("%w: %s for stream %d, which was never opened", ErrProtocol, t, id)
	}
	s.stats.Late.Add(1)
	return nil
}

func (s *Session) onData(id uint64, body []byte, pooled *[bufSize]byte) (kept bool, err error) {
	s.stats.StreamBytes.Add(uint64(len(body)))
	st := s.stream(id)
	if st == nil {
		return false, s.late(TypeData, id)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.err != nil {
		return false, nil // the stream has just ended
	}
	if st.sender || len(body) == 0 || len(body) > st.credit {
		return false, fmt.Errorf("%w: unexpected DATA frame of %d bytes for stream %d, which has %d bytes of credit",
			ErrProtocol, len(body), id, st.credit)
	}
	st.credit -= len(body)
	defer st.signal()
	// Small frames share a buffer, so that even one-byte frames take at most twice the window.
	if n := len(st.chunks); n > 0 {
		if c := &st.chunks[n-1]; bufSize-c.end >= len(body) {
			c.end += copy(c.buf[c.end:], body)
			return false, nil
		}
	}
	st.chunks = append(st.chunks, chunk{buf: pooled, end: len(body)})
	return true, nil
}

// signal wakes the reader or writer.
func (st *Stream) signal() {
	await.Notify(st.wake)
}

// Read implements io.Reader. It returns buffered data first. Then it returns io.EOF if the peer closed the
// stream normally, a *StreamError if the peer gave a reason, or a *call.Error (SessionLost) if the session
// ended. Reading grants the sender more credit.
func (st *Stream) Read(p []byte) (int, error) {
	if st.sender {
		return 0, errors.New("cannot read from an outgoing stream")
	}
	for len(p) > 0 {
		st.mu.Lock()
		n := st.take(p)
		grant, freed := st.creditToGrant(n)
		err := st.err
		held, over := st.takeWindowIfDrained()
		st.mu.Unlock()
		if over {
			st.release(held)
		}
		st.s.pool.release(freed)
		if grant > 0 {
			st.grant(grant)
		}
		if n > 0 {
			return n, nil
		}
		if err != nil {
			return 0, err
		}
		<-st.wake
	}
	return 0, nil
}

// AwaitData waits until an incoming stream has data, and returns how many bytes. It returns zero once the stream has
// ended and is drained. A reader that calls it needs no buffer while it waits.
func (st *Stream) AwaitData() int {
	for {
		st.mu.Lock()
		n := 0
		for _, c := range st.chunks {
			n += c.end - c.start
		}
		hasEnded := st.err != nil
		st.mu.Unlock()
		if n > 0 || hasEnded {
			return n
		}
		<-st.wake
	}
}

// take moves buffered data to p. The caller holds st.mu.
func (st *Stream) take(p []byte) int {
	n, empty := 0, 0
	for n < len(p) && empty < len(st.chunks) {
		c := &st.chunks[empty]
		m := copy(p[n:], c.buf[c.start:c.end])
		c.start += m
		n += m
		if c.start == c.end {
			bufPool.Put(c.buf)
			empty++
		}
	}
	st.chunks = slices.Delete(st.chunks, 0, empty) // keeps the array, so that a long stream makes no garbage
	return n
}

// takeWindowIfDrained reports, only once, that an incoming stream has ended and is drained, and returns the window that
// it held. The caller holds st.mu.
func (st *Stream) takeWindowIfDrained() (held int, over bool) {
	if st.sender || st.released || st.err == nil || len(st.chunks) > 0 {
		return 0, false
	}
	st.released = true
	held, st.window = st.window, 0
	return held, true
}

func (st *Stream) release(held int) {
	st.s.streamsIn.Add(-1)
	st.s.pool.end(st, held)
}

// Write implements io.Writer. It sends p as credit arrives, and waits while the socket is full. The error
// is a *StreamError if the peer closed the stream, the cause of Open's context, ErrStreamClosed, or a
// *call.Error if the session ended.
func (st *Stream) Write(p []byte) (int, error) {
	if !st.sender {
		return 0, errors.New("cannot write to an incoming stream")
	}
	written := 0
	for written < len(p) {
		size, send := batch.Size, st.sendData
		if st.shouldPack() {
			size, send = MaxData, st.sendPacked
		}

		n, err := st.spend(min(len(p)-written, size))
		if err != nil {
			return written, err
		}
		if err := send(p[written : written+n]); err != nil {
			return written, err
		}
		written += n
	}
	return written, nil
}

// spend waits for credit and takes at most n bytes of it.
func (st *Stream) spend(n int) (int, error) {
	for {
		st.mu.Lock()
		if st.err != nil {
			defer st.mu.Unlock()
			return 0, st.err
		}
		if st.credit > 0 {
			defer st.mu.Unlock()
			n = min(n, st.credit)
			st.credit -= n
			st.spent += n
			return n, nil
		}
		st.mu.Unlock()
		select {
		case <-st.wake:
		case <-st.done:
		}
	}
}

func (st *Stream) sendData(p []byte) error {
	for len(p) > 0 {
		n, err := st.sendBatch(p)
		if err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// sendBatch waits for the stream's turn, and sends as much of p as the queue and the link have room for.
func (st *Stream) sendBatch(p []byte) (int, error) {
	if err := st.awaitTurn(); err != nil {
		return 0, err
	}
	defer st.s.wire.giveRoom()
	n := min(len(p), max(st.s.wire.measureRoom(), dataChunk))

	room, err := st.awaitRoom()
	if err != nil {
		return 0, err
	}
	isTunnelOpen := st.s.wire.duplexes.Load() > 0
	if !isTunnelOpen && !st.s.pacer.Load().IsNear() { // With fewer marks, the pacer would let a longer queue form.
		room = dataChunk
	}
	n = min(n, max(room, dataChunk))
	if err := st.s.writeData(st.id, p[:n]); err != nil {
		return 0, err
	}
	st.s.noteSent(n, n)
	return n, nil
}

// awaitTurn takes the wire's token for DATA, unless the stream ends first.
func (st *Stream) awaitTurn() error {
	select {
	case <-st.s.wire.tokens():
		return nil
	case <-st.done:
		return st.cause()
	}
}

// cause returns why the stream has ended, or nil.
func (st *Stream) cause() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.err
}

// Close ends the stream and never fails. If the sender closes, the peer reads the remaining data and then
// io.EOF. If the receiver closes, the peer's Write fails.
func (st *Stream) Close() error {
	st.end(ErrStreamClosed, "")
	return nil
}

// CloseWithReason ends the stream early. The peer's Read or Write returns the reason in a *StreamError. A
// stream that has already ended sends no reason.
func (st *Stream) CloseWithReason(reason string) { st.end(ErrStreamClosed, reason) }

// Abandon ends an incoming stream, unless the peer already has. Buffered data can still be read, and then
// Read returns ErrStreamClosed.
func (st *Stream) Abandon(reason string) {
	if st.finish(ErrStreamClosed, false) {
		st.sendClose(reason)
	}
}

// end closes the stream from this side.
func (st *Stream) end(err error, reason string) {
	if st.finish(err, true) {
		st.sendClose(reason)
	}
}

// sendClose tells the peer that this side ended the stream.
func (st *Stream) sendClose(reason string) {
	if _, ok := st.s.takeStream(st.id); ok {
		_ = st.s.write(TypeClose, st.id, encode(&fleetpb.Close{Reason: truncate.Bytes(reason, MaxReason)}))
	}
}

// fail ends the stream because the peer closed it or the session ended. Buffered data stays readable.
func (st *Stream) fail(err error) { st.finish(err, false) }

func (st *Stream) finish(err error, discard bool) (first bool) {
	st.mu.Lock()
	if first = st.err == nil; first {
		st.err = err
		close(st.done)
	}
	if st.quiet != nil {
		st.quiet.Stop()
	}
	if discard {
		for _, c := range st.chunks {
			bufPool.Put(c.buf)
		}
		st.chunks = nil
	}
	held, over := st.takeWindowIfDrained()
	stop := st.stop
	st.stop = nil
	st.mu.Unlock()
	if stop != nil {
		stop()
	}
	if over {
		st.release(held)
	}
	st.signal()
	return first
}

func (s *Session) onClose(id uint64, body []byte) error {
	m := new(fleetpb.Close)
	if err := decode(TypeClose, body, m); err != nil {
		return err
	}
	st, ok := s.takeStream(id)
	switch {
	case !ok:
		return s.late(TypeClose, id)
	case m.Reason != "":
		st.fail(&StreamError{Reason: truncate.Bytes(m.Reason, MaxReason)})
	case st.sender:
		st.fail(&StreamError{Reason: "no more data is needed"})
	default:
		st.fail(io.EOF)
	}
	return nil
}
