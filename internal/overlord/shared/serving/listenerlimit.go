package serving

import (
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"

	"dominion/internal/sys/limit"
)

// ListenerLimit is a listener that closes the connections that exceed its limits.
type ListenerLimit struct {
	net.Listener
	log   *slog.Logger
	conns limit.Slots[netip.Addr]
}

// NewListenerLimit wraps the firmware port's listener with limits in total and per address.
func NewListenerLimit(ln net.Listener, log *slog.Logger) *ListenerLimit {
	return &ListenerLimit{Listener: ln, log: log}
}

// Accept implements net.Listener.
func (c *ListenerLimit) Accept() (net.Conn, error) {
	for {
		conn, err := c.Listener.Accept()
		if err != nil {
			return nil, err
		}
		ap, err := netip.ParseAddrPort(conn.RemoteAddr().String())
		if err == nil && c.conns.Take(ap.Addr(), maxBootConns, maxBootSource) {
			return &countedConn{Conn: conn, leave: sync.OnceFunc(func() { c.conns.Free(ap.Addr()) })}, nil
		}
		c.log.Debug("refused a connection from a booting node: too many connections", "from",
			conn.RemoteAddr().String())
		conn.Close()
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
