package confd

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"
)

// DefaultLimit is the default of ServerConfig.Limit, in bytes per second.
const DefaultLimit = 4 << 20

// readBuffer is the socket buffer that a server requests, in bytes, to absorb a burst from many clients.
// The system may grant less.
const readBuffer = 4 << 20

// ServerConfig configures a Server.
type ServerConfig struct {
	// Key signs messages. Anyone with it can query and forge answers. It may be empty, as in Ganeti.
	Key []byte
	// Log may be nil.
	Log *slog.Logger
	// Limit is how many more bytes per second a source address (for IPv6, its /64) may be sent than it
	// sent, with a burst of the same size. It limits amplification: a captured request can be replayed
	// with a forged source, while most legitimate answers are small. Zero: DefaultLimit, and no limit for
	// loopback, which cannot be forged remotely. Negative: no limit at all.
	Limit int
	// Now is the clock; nil: time.Now.
	Now func() time.Time
}

// Server answers requests from its latest data. It is safe for concurrent use.
type Server struct {
	cfg   ServerConfig
	log   *slog.Logger
	state atomic.Pointer[state]
	stats serverStats
}

type serverStats struct{ received, answered, refused, limited atomic.Uint64 }

// Stats counts datagrams by outcome since the start.
type Stats struct {
	Received uint64
	Answered uint64
	Refused  uint64 // malformed, wrong key or wrong time; no reply
	Limited  uint64 // a reply was withheld from a source over its limit
}

// NewServer makes a server that answers every request with an error until it
// has data.
func NewServer(cfg ServerConfig) *Server {
	s := &Server{cfg: cfg, log: cfg.Log}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	if s.cfg.Now == nil {
		s.cfg.Now = time.Now
	}
	s.SetError("Configuration not yet loaded")
	return s
}

// SetData makes the server answer from c from now on.
func (s *Server) SetData(c *Cluster) { s.state.Store(&state{cluster: c}) }

// SetError drops the server's data. Every request then gets an error with this text.
func (s *Server) SetError(why string) { s.state.Store(&state{none: failureText(why)}) }

// Data returns the server's data, or nil if it has none.
func (s *Server) Data() *Cluster { return s.state.Load().cluster }

// Stats returns the counts so far.
func (s *Server) Stats() Stats {
	return Stats{
		Received: s.stats.received.Load(), Answered: s.stats.answered.Load(),
		Refused: s.stats.refused.Load(), Limited: s.stats.limited.Load(),
	}
}

// Serve answers on a socket until ctx ends, and closes it. An error means that the socket failed. On a
// wildcard socket, each reply comes from the address that was queried.
func (s *Server) Serve(ctx context.Context, conn *net.UDPConn) error {
	_ = conn.SetReadBuffer(readBuffer) // a smaller buffer works too
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	defer func() { _ = conn.Close() }() // UDP has nothing to flush
	w := s.newWorker()
	sock := newSocket(conn)
	in := make([]byte, 1<<16)
	var out []byte
	failures := 0
	for {
		n, from, err := sock.read(in)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			// This may be the delivery error of an earlier reply.
			if failures++; errors.Is(err, net.ErrClosed) || failures > 100 {
				return err
			}
			continue
		}
		failures = 0
		out = w.answer(out[:0], in[:n], from.Addr())
		if w.refused != nil && s.log.Enabled(ctx, slog.LevelDebug) { // avoids allocating for junk datagrams
			s.log.Debug("datagram refused", "from", from, "error", w.refused)
		}
		if len(out) == 0 {
			continue
		}
		if err := sock.write(out, from); err != nil && ctx.Err() == nil {
			s.log.Debug("cannot send the reply", "to", from, "bytes", len(out), "error", err)
		}
	}
}

// worker answers datagrams for one goroutine.
type worker struct {
	s *Server
	answerer
	limiter limiter
	refused error // why the last datagram was refused, or nil
}

func (s *Server) newWorker() *worker {
	return &worker{s: s, answerer: answerer{parser: parser{signer: *newSigner(s.cfg.Key)}}, limiter: newLimiter(s.cfg.Limit)}
}

// answer appends the reply to one datagram, if there is one, to dst. It does no I/O.
func (w *worker) answer(dst, datagram []byte, from netip.Addr) []byte {
	now := w.s.cfg.Now()
	w.s.stats.received.Add(1)
	if w.refused = w.parse(datagram, now); w.refused != nil {
		w.s.stats.refused.Add(1)
		return dst
	}
	start := len(dst)
	dst = w.answerer.answer(dst, w.s.state.Load())
	if len(dst) == start {
		return dst
	}
	if !w.limiter.allow(from, len(dst)-start-len(datagram), now) {
		w.s.stats.limited.Add(1)
		return dst[:start]
	}
	w.s.stats.answered.Add(1)
	return dst
}
