package provision

import (
	"container/list"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"dominion/internal/sys/limit"
)

// Limits of the old protocol.
const (
	maxLegacyOfNode = 4                      // requests in progress for one node
	legacyRetry     = 100 * time.Millisecond // after a failed Accept
	legacyWait      = "# WAIT\n"
	// maxLegacyCrowd is the number of nodes that may ask at once, even from one address. A request only waits for
	// its turn at the Assembler, which limits the real work.
	maxLegacyCrowd = 4096
)

// legacyTimes are the timeouts of one connection.
type legacyTimes struct {
	request  time.Duration // for the request to arrive
	pause    time.Duration // of silence, after which an unterminated line counts as complete
	open     time.Duration // from Accept until a refused client is disconnected, as by the old daemon
	last     time.Duration // for the client to close its side
	write    time.Duration // for writing a line
	read     time.Duration // for the client to read its script, which it does as its shell runs
	alive    time.Duration // between heartbeat comments: the old client gives up after 5 s of silence
	assembly time.Duration
}

func defaultLegacyTimes() legacyTimes {
	return legacyTimes{
		request: 10 * time.Second, pause: 300 * time.Millisecond, open: 15 * time.Second, last: 2 * time.Second,
		write: 10 * time.Second, read: 15 * time.Minute, alive: 2 * time.Second, assembly: 10 * time.Minute,
	}
}

// legacyServer tracks the connections of the old protocol.
type legacyServer struct {
	s *Service

	mu    sync.Mutex
	conns map[*legacyConn]struct{}
	from  map[netip.Addr]int
	idle  list.List // of *legacyConn, the oldest first
	work  limit.Slots[string]
	ends  bool
}

type legacyConn struct {
	net.Conn
	times   legacyTimes
	from    netip.Addr
	reached netip.Addr
	came    time.Time
	place   *list.Element // in idle; nil: busy, or no longer tracked
}

// ServeLegacy serves the old protocol until ctx ends, then gives requests in progress at most grace to
// finish. It closes the listener. All of its goroutines have ended when it returns.
func (s *Service) ServeLegacy(ctx context.Context, ln net.Listener, grace time.Duration) error {
	l := &legacyServer{s: s, conns: make(map[*legacyConn]struct{}), from: make(map[netip.Addr]int)}
	life, endLife := context.WithCancel(context.WithoutCancel(ctx))
	defer endLife()
	stop := context.AfterFunc(ctx, func() {
		ln.Close()
		l.end()
	})
	defer stop()
	var wg sync.WaitGroup
	err := l.accept(ctx, ln, func(c *legacyConn) { wg.Go(func() { l.serve(life, c) }) })
	ln.Close()
	l.end()
	over := time.AfterFunc(grace, func() {
		endLife()
		l.cut()
	})
	defer over.Stop()
	wg.Wait()
	return err
}

// accept accepts connections until ctx ends or the listener is closed.
func (l *legacyServer) accept(ctx context.Context, ln net.Listener, serve func(*legacyConn)) error {
	for {
		conn, err := ln.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				conn.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // this connection failed, or file descriptors ran out
			l.s.cfg.Log.Warn("cannot accept a connection for the legacy Perceus protocol", "error", err)
			t := time.NewTimer(legacyRetry)
			select {
			case <-t.C:
			case <-ctx.Done():
				t.Stop()
			}
			continue
		}
		c := &legacyConn{Conn: conn, times: l.s.times, from: addrOf(conn.RemoteAddr()), reached: addrOf(conn.LocalAddr()), came: time.Now()}
		if !l.enter(c) {
			l.s.cfg.Log.Debug("refused a connection for the legacy Perceus protocol: too many connections", "from",
				conn.RemoteAddr().String())
			conn.Close()
			continue
		}
		serve(c)
	}
}

func addrOf(a net.Addr) netip.Addr {
	ap, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Addr{}
	}
	return ap.Addr().Unmap()
}

// enter tracks a new connection. On false the caller closes it. There is room for two crowds, of which only one can
// be at work or from one address. Beyond that it evicts the oldest idle connection, which is either waiting for its
// request or lingering after its answer.
func (l *legacyServer) enter(c *legacyConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ends || l.from[c.from] >= l.s.crowd {
		return false
	}
	if len(l.conns) >= 2*l.s.crowd {
		first, _ := l.idle.Front().Value.(*legacyConn) // at least half are idle
		l.leaveLocked(first)
		first.Close()
	}
	l.conns[c] = struct{}{}
	l.from[c.from]++
	c.place = l.idle.PushBack(c)
	return true
}

func (l *legacyServer) leave(c *legacyConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaveLocked(c)
}

func (l *legacyServer) leaveLocked(c *legacyConn) {
	if _, is := l.conns[c]; !is {
		return
	}
	delete(l.conns, c)
	if l.from[c.from]--; l.from[c.from] == 0 {
		delete(l.from, c.from)
	}
	if c.place != nil {
		l.idle.Remove(c.place)
		c.place = nil
	}
}

// begin takes a slot for a node's request. done releases it.
func (l *legacyServer) begin(c *legacyConn, node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, is := l.conns[c]; !is || l.ends || !l.work.Take(node, l.s.crowd, maxLegacyOfNode) {
		return false
	}
	l.idle.Remove(c.place)
	c.place = nil
	return true
}

// done releases the slot and makes the connection idle again.
func (l *legacyServer) done(c *legacyConn, node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, is := l.conns[c]; is {
		c.place = l.idle.PushBack(c)
	}
	l.work.Free(node)
}

// end closes the idle connections and refuses new ones.
func (l *legacyServer) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ends = true
	for e := l.idle.Front(); e != nil; e = e.Next() {
		if c, ok := e.Value.(*legacyConn); ok {
			c.Close()
		}
	}
}

// cut closes all connections.
func (l *legacyServer) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.conns {
		c.Close()
	}
}

// send writes with a timeout.
func (c *legacyConn) send(b []byte, within time.Duration) error {
	if err := c.SetWriteDeadline(time.Now().Add(within)); err != nil {
		return err
	}
	_, err := c.Write(b)
	return err
}

// receive reads a request up to the end of its line, or until the client pauses. It fails if nothing
// arrives.
func (c *legacyConn) receive() ([]byte, error) {
	end := c.came.Add(c.times.request)
	buf := make([]byte, MaxLegacy+1)
	for have := 0; ; {
		until := end
		if pause := time.Now().Add(c.times.pause); have > 0 && pause.Before(end) {
			until = pause
		}
		if err := c.SetReadDeadline(until); err != nil {
			return nil, err
		}
		n, err := c.Read(buf[have:])
		have += n
		for _, b := range buf[have-n : have] {
			if b == '\n' || b == 0 {
				return buf[:have], nil
			}
		}
		switch {
		case have == len(buf): // too long, whatever follows
			return buf, nil
		case err == nil:
		case have > 0 && time.Now().Before(end):
			return buf[:have], nil
		default:
			return nil, err
		}
	}
}

// finish ends a reply. It drains the client's input, because closing a connection with unread data would
// lose the reply.
func (c *legacyConn) finish() {
	if t, ok := c.Conn.(interface{ CloseWrite() error }); ok && t.CloseWrite() == nil {
		c.wait(time.Now().Add(c.times.last))
	}
}

// linger waits for a refused client to disconnect, which delays its retry.
func (c *legacyConn) linger() { c.wait(c.came.Add(c.times.open)) }

func (c *legacyConn) wait(until time.Time) {
	const most = 64 << 10
	if c.SetReadDeadline(until) == nil {
		_, _ = io.CopyN(io.Discard, c.Conn, most) // the client left, or its time is up
	}
}
