package serving

import (
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
)

// listenerLimit is a listener that closes the connections that exceed its limits.
type listenerLimit struct {
	net.Listener
	log *slog.Logger

	mu   sync.Mutex
	all  int
	from map[netip.Addr]int
}

// NewListenerLimit wraps the firmware port's listener with limits in total and per address.
func NewListenerLimit(ln net.Listener, log *slog.Logger) *listenerLimit {
	return &listenerLimit{Listener: ln, log: log, from: make(map[netip.Addr]int)}
}

// Accept implements net.Listener.
func (c *listenerLimit) Accept() (net.Conn, error) {
	for {
		conn, err := c.Listener.Accept()
		if err != nil {
			return nil, err
		}
		ap, err := netip.ParseAddrPort(conn.RemoteAddr().String())
		if err == nil && c.enter(ap.Addr()) {
			return &countedConn{Conn: conn, leave: sync.OnceFunc(func() { c.leave(ap.Addr()) })}, nil
		}
		c.log.Debug("connection of a booting node refused: too many", "from", conn.RemoteAddr().String())
		conn.Close()
	}
}

func (c *listenerLimit) enter(a netip.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all >= maxBootConns || c.from[a] >= maxBootSource {
		return false
	}
	c.all++
	c.from[a]++
	return true
}

func (c *listenerLimit) leave(a netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all--
	if c.from[a]--; c.from[a] == 0 {
		delete(c.from, a)
	}
}

// countedConn frees its slot when it is closed. Its ReadFrom keeps sendfile available.
type countedConn struct {
	net.Conn
	leave func()
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.leave()
	return c.Conn.Close()
}

// ReadFrom implements io.ReaderFrom.
func (c *countedConn) ReadFrom(r io.Reader) (int64, error) { return io.Copy(c.Conn, r) }

// Connection limits of the firmware port: in total, and per address.
const (
	maxBootConns  = 4096
	maxBootSource = 256
)
