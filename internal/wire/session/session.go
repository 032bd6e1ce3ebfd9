package session

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
)

// Handler receives a peer's frames. Its methods run on the goroutine that reads the session, so they must
// not block. Slow work and writes to a stream belong on another goroutine.
type Handler interface {
	// Call asks for a method. Answer it once, with s.Reply(id, …), from any goroutine.
	Call(s *Session, id uint64, c *fleetpb.Call)
	// Cancel asks to stop call id. The call still needs its Reply.
	Cancel(s *Session, id uint64)
	// Ack reports that a call was received or started, or that results are stored.
	Ack(s *Session, id uint64, a *fleetpb.Ack)
	// Open reports that the peer opened a stream for call st.CallID(). The stream is closed unless Open
	// calls st.Accept before it returns.
	Open(s *Session, st *Stream)
	// Closed reports the end of a session that exchanged HELLO. It is called once, after every Waiter's
	// Lost. err is the result of Err.
	Closed(s *Session, err error)
}

// Waiter receives the outcome of a call or ping. Exactly one of its methods is called, once, unless Forget
// came first. They run on the goroutine that reads the session and must not block.
type Waiter interface {
	// Result receives the undecoded body of a RESULT (see DecodeResult), or nil for a PONG. body is valid
	// until Result returns.
	Result(s *Session, id uint64, body []byte)
	// Lost reports that the session ended before the answer came. err holds a *call.Error with code
	// SessionLost.
	Lost(s *Session, id uint64, err error)
}

// Options are shared by many sessions and must not change while one uses them.
type Options struct {
	// Hello builds our HELLO and checks the peer's. If Answer is set, it is called once, with the peer's
	// HELLO, before ours is sent. Otherwise it is called twice: with nil to build ours, and then with the
	// peer's, when only its error is used. An error ends the session with a GOAWAY that carries its code
	// and, for a *call.Error, its detail. If Hello is nil, our HELLO is empty and any is accepted.
	Hello func(s *Session, peer *fleetpb.Hello) (*fleetpb.Hello, error)
	// Answer makes this side wait for the peer's HELLO before it sends its own. Overlords set it.
	// The peer gets that HELLO only when Ready has returned.
	Answer bool
	// Ready is called once HELLO was exchanged and before any other frame
	// is read; the session can be used from then on. May be nil.
	Ready func(s *Session)
	// Handler is required.
	Handler Handler
	// Credit is the process's pool of stream windows; nil: one for this session.
	Credit *Pool
	// Heartbeat sends the process's pings; nil: no pings, and a dead peer goes unnoticed.
	Heartbeat *Clock
	Stats     *Stats       // nil: counts are discarded
	Log       *slog.Logger // logs the start and end of sessions at Debug; nil: silent
	Limits    Limits
}

// Limits bound what one peer can cost. Zero fields take the default.
type Limits struct {
	Hello   time.Duration // until HELLO is exchanged; 10 s
	Stall   time.Duration // for the peer to take a queued byte; 45 s
	Linger  time.Duration // for the peer to read our GOAWAY and leave; 1 s
	Queue   int           // bytes queued while the socket is full; 4 MiB
	Calls   int           // unanswered calls in each direction; 1,024
	Streams int           // open streams in each direction; 1,024
}

func (l Limits) withDefaults() Limits {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&l.Hello, 10*time.Second)
	def(&l.Stall, 45*time.Second)
	def(&l.Linger, time.Second)
	for _, f := range []struct {
		n *int
		v int
	}{{&l.Queue, 4 << 20}, {&l.Calls, 1024}, {&l.Streams, 1024}} {
		if *f.n == 0 {
			*f.n = f.v
		}
	}
	return l
}

// Session is one connection to a peer. It is safe for concurrent use.
type Session struct {
	conn   *tls.Conn
	wire   *wire
	opt    *Options
	pool   *Pool
	stats  *Stats
	limits Limits
	peer   pki.Identity
	cert   *x509.Certificate
	hello  *fleetpb.Hello
	since  time.Time
	beat   beat
	done   chan struct{}
	last   atomic.Int64 // arrival of the last frame, in nanoseconds after since
	pinged atomic.Int64 // It is the same for an overlord's last PING, and stays zero at the overlord.

	closing    atomic.Bool  // no frame is handled any more
	streamsIn  atomic.Int32 // incoming streams that have not returned their window
	streamsOut atomic.Int32

	wantedWindow atomic.Int32          // wantedWindow is the window of the peer's last MARK.
	pacer        atomic.Pointer[pacer] // pacer is nil until this side sends stream data.

	mu         sync.Mutex // guards the fields below
	ready      bool       // HELLO was exchanged
	leaving    bool       // either side sent GOAWAY: no new calls
	over       bool       // Serve is returning
	err        error      // why it ended or ends
	gone       *Goaway    // the peer's GOAWAY
	waiters    map[uint64]waiting
	inbound    map[uint64]int // unanswered calls of the peer, with the advance that no stream has taken
	streams    map[uint64]*Stream
	attaching  map[uint64]chan<- *Stream // by the peer's call; see AcceptAttach
	calls      uint64                    // ids used by Call
	nextStream uint64
	lastStream uint64 // id of the peer's newest stream

	acks []byte // concatenated job ids to acknowledge with the next heartbeat
}

type waiting struct {
	Waiter
	ping    bool
	advance int32 // advance is the part of the pool that the call holds for streams to come.
}

// New makes a session of a connection whose handshake is complete and whose
// certificates are verified. conn must come from Dial, from a Listener, or sit on
// a connection made by Wrap. The caller must call Serve.
func New(conn *tls.Conn, opt *Options) (*Session, error) {
	w, ok := conn.NetConn().(*wire)
	if !ok {
		return nil, errors.New("create the session: the underlying connection was not created by session.Wrap")
	}
	state := conn.ConnectionState()
	if !state.HandshakeComplete || !speaksFleet(state.NegotiatedProtocol) || len(state.PeerCertificates) == 0 {
		return nil, fmt.Errorf("create the session: expected a TLS connection with the protocol %s and a peer "+
			"certificate", ALPN)
	}
	cert := state.PeerCertificates[0]
	id, err := pki.IdentityOf(cert)
	if err != nil {
		return nil, fmt.Errorf("make session: %w", err)
	}
	s := &Session{
		conn: conn, wire: w, opt: opt, pool: opt.Credit, stats: opt.Stats, limits: opt.Limits.withDefaults(),
		peer: id, cert: cert, since: time.Now(), done: make(chan struct{}), nextStream: 2,
	}
	if w.dialled {
		s.nextStream = 1
	}
	if s.pool == nil {
		s.pool = NewPool(0)
	}
	if s.stats == nil {
		s.stats = new(Stats)
	}
	s.beat.s = s
	w.queue(s.limits.Queue, s.limits.Stall, s.stats)
	return s, nil
}

// Peer returns the identity in the peer's certificate.
func (s *Session) Peer() pki.Identity { return s.peer }

// PeerCert returns the peer's leaf certificate.
func (s *Session) PeerCert() *x509.Certificate { return s.cert }

// PeerHello returns the peer's HELLO, once Options.Ready is called. The caller must not change it.
func (s *Session) PeerHello() *fleetpb.Hello { return s.hello }

// RemoteAddr returns the address of the peer.
func (s *Session) RemoteAddr() net.Addr { return s.conn.RemoteAddr() }

// Dialled reports whether this side opened the connection.
func (s *Session) Dialled() bool { return s.wire.dialled }

// Since returns the time at which the session was created.
func (s *Session) Since() time.Time { return s.since }

// LastHeard returns the arrival time of the peer's last frame.
func (s *Session) LastHeard() time.Time { return s.since.Add(time.Duration(s.last.Load())) }

// Done is closed when the session is over, before the Waiters' Lost are called.
func (s *Session) Done() <-chan struct{} { return s.done }

// Pending returns the numbers of unanswered calls: ours, including pings, and the peer's. If both are zero
// after Goaway, Close loses nothing.
func (s *Session) Pending() (ours, theirs int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.waiters), len(s.inbound)
}

// Err returns why the session ended or is ending, and nil before that. A *Goaway in the error's chain is
// the peer's reason.
func (s *Session) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Goaway is the reason that a peer gave for ending the session.
type Goaway struct {
	Code       call.Code
	Reason     string
	RetryAfter time.Duration // zero: the usual wait
}

// Error implements error.
func (g *Goaway) Error() string { return "the peer closed the session: " + g.Unwrap().Error() }

// Unwrap returns a *call.Error with the peer's code.
func (g *Goaway) Unwrap() error { return &call.Error{Code: g.Code, Detail: g.Reason} }

// Goaway tells the peer that the session is about to end. Neither side starts a new call, but pending
// calls are still answered until Close. retryAfter asks the peer to wait that long before it reconnects;
// zero leaves the wait to its retry.Reconnect.
func (s *Session) Goaway(code call.Code, reason string, retryAfter time.Duration) error {
	s.mu.Lock()
	if err := s.usable(); err != nil {
		s.mu.Unlock()
		return err
	}
	s.leaving = true
	s.mu.Unlock()
	return s.write(TypeGoaway, 0, goawayBody(code, reason, retryAfter))
}

// Close ends the session. The peer gets GOAWAY with the code and reason, and unanswered calls are lost.
// Close does not wait for Serve.
func (s *Session) Close(code call.Code, reason string) {
	s.end(fmt.Errorf("the session was closed locally: %w", &call.Error{Code: code, Detail: reason}), code, reason)
}

// end sends GOAWAY and closes our side. The reader returns when the peer closes, or after Linger.
func (s *Session) end(err error, code call.Code, reason string) {
	s.mu.Lock()
	if s.closing.Load() || s.over {
		s.mu.Unlock()
		return
	}
	s.closing.Store(true)
	if s.err == nil {
		s.err = err
	}
	_ = s.wire.SetReadDeadline(time.Now().Add(s.limits.Linger))
	s.mu.Unlock()
	if s.send(TypeGoaway, 0, goawayBody(code, reason, 0)) == nil {
		_ = s.conn.CloseWrite() // queued like everything else
	}
	s.wire.finish()
}

// fail ends the session without GOAWAY, because the connection is already broken.
func (s *Session) fail(err error) {
	s.mu.Lock()
	if s.err == nil && s.gone != nil {
		s.err = s.gone // the peer gave a reason
	}
	if s.err == nil {
		s.err = err
	}
	s.mu.Unlock()
	s.wire.fail(err)
}

func goawayBody(code call.Code, reason string, retryAfter time.Duration) []byte {
	return encode(&fleetpb.Goaway{Code: uint32(code), Reason: truncate.Bytes(reason, MaxReason), RetryAfterMs: uint64(max(0, retryAfter.Milliseconds()))})
}

// usable returns an error if no new work can be sent. The caller holds s.mu.
func (s *Session) usable() error {
	switch {
	case s.err != nil:
		return &call.Error{Code: call.NoSession, Node: s.peer.Name, Detail: s.err.Error()}
	case s.gone != nil:
		return &call.Error{Code: call.NoSession, Node: s.peer.Name, Detail: s.gone.Error()}
	case s.leaving || s.over || s.closing.Load():
		return &call.Error{Code: call.NoSession, Node: s.peer.Name, Detail: "the session is ending"}
	case !s.ready:
		return &call.Error{Code: call.NoSession, Node: s.peer.Name, Detail: "the session is not established yet"}
	}
	return nil
}

// Serve exchanges HELLO and reads the session until it is over. Call it on a fresh goroutine, because an
// idle session keeps that goroutine's stack. When ctx ends the peer gets GOAWAY. The error is that of Err,
// and never nil.
func (s *Session) Serve(ctx context.Context) error {
	s.wire.running.Add(1)
	stop := context.AfterFunc(ctx, func() {
		defer s.wire.running.Done()
		s.Close(call.Unavailable, "the process is shutting down")
	})
	// HELLO needs a deep stack for decoders and callbacks. It runs on its own goroutine, so that this one,
	// which lives as long as the session, keeps a small stack.
	greeted := make(chan error, 1)
	go func() { greeted <- s.greet() }()
	err := <-greeted
	if err == nil {
		s.stats.Open.Add(1)
		s.opt.Heartbeat.add(&s.beat)
		err = s.read()
		s.opt.Heartbeat.remove(&s.beat)
		s.stats.Open.Add(-1)
	}
	if stop() {
		s.wire.running.Done()
	}
	return s.teardown(err)
}

// teardown closes the connection, fails the open streams and calls, and notifies the Handler.
func (s *Session) teardown(err error) error {
	s.linger()
	if cause := s.wire.cause(); cause != nil && !errors.Is(cause, net.ErrClosed) {
		err = cause // the read error is only its consequence
	}
	s.mu.Lock()
	if s.err == nil {
		s.err = err
		if s.gone != nil {
			s.err = s.gone
		}
	}
	err = s.err
	s.over = true
	waiters, streams, ready := s.waiters, s.streams, s.ready
	s.waiters, s.streams, s.inbound = nil, nil, nil
	s.mu.Unlock()

	s.wire.fail(net.ErrClosed)
	s.wire.running.Wait()
	close(s.done)
	lost := &call.Error{Code: call.SessionLost, Node: s.peer.Name, Detail: err.Error()}
	for _, st := range streams {
		st.fail(lost)
	}
	for id, w := range waiters {
		s.pool.release(int(w.advance))
		w.Lost(s, id, lost)
	}
	if ready {
		s.opt.Handler.Closed(s, err)
	}
	s.log("session over", "error", err)
	return err
}

func (s *Session) log(msg string, facts ...any) {
	if s.opt.Log != nil {
		s.opt.Log.Debug("session", append([]any{"what", msg, "peer", s.peer, "remote", s.RemoteAddr(), "dialled", s.wire.dialled}, facts...)...)
	}
}

// linger discards data that arrives after our GOAWAY. Unread data would cause a TCP reset, and the peer
// could lose the GOAWAY.
func (s *Session) linger() {
	if !s.closing.Load() {
		return
	}
	buf := bufPool.Get().(*[bufSize]byte)
	defer bufPool.Put(buf)
	for {
		if _, err := s.conn.Read(buf[:]); err != nil {
			return
		}
	}
}

// write sends one frame without blocking. Any error but errTooLarge means that the session is over.
func (s *Session) write(t Type, id uint64, parts ...[]byte) error {
	err := s.send(t, id, parts...)
	if err == nil || errors.Is(err, errTooLarge) {
		return err
	}
	if !s.closing.Load() {
		s.fail(err)
	}
	return &call.Error{Code: call.NoSession, Node: s.peer.Name, Detail: err.Error()}
}

var errTooLarge = errors.New("the frame would be too large")

func (s *Session) send(t Type, id uint64, parts ...[]byte) error {
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	if limit, _ := t.limit(); n > limit {
		return fmt.Errorf("%w: %s of %d bytes (the limit is %d)", errTooLarge, t, n, limit)
	}
	var frame []byte
	if n <= MaxData {
		pooled := bufPool.Get().(*[bufSize]byte)
		defer bufPool.Put(pooled)
		frame = pooled[:0]
	} else {
		frame = make([]byte, 0, HeaderSize+n)
	}
	frame = Header{Length: n, Type: t, ID: id}.Append(frame)
	for _, p := range parts {
		frame = append(frame, p...)
	}
	for range copies(t) {
		if _, err := s.conn.Write(frame); err != nil { // one call: crypto/tls keeps frames whole
			return err
		}
	}
	return nil
}

func encode(m proto.Message) []byte {
	b, err := proto.Marshal(m)
	if err != nil {
		panic(err) // only for a string that is not UTF-8, which truncate and the callers prevent
	}
	return b
}
