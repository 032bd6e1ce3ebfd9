package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// bufferSize is how many unread bytes a connection holds in each direction. Then Write waits.
const bufferSize = 256 << 10

// conn is one end of a connection.
type conn struct {
	owner   *Process
	address net.Addr
	peer    *conn
	changed *sync.Cond // changed is shared by both ends.

	unread                      bytes.Buffer
	readBy, writeBy             deadline
	isClosed, isSilent, isReset bool
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		switch err := c.checkLocked(c.readBy); {
		case err != nil:
			return 0, c.wrapError("read", err)
		case c.isSilent:
		case c.unread.Len() > 0:
			c.changed.Broadcast()
			return c.unread.Read(p)
		case c.peer.isClosed:
			return 0, io.EOF
		}
		c.changed.Wait()
	}
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (written int, _ error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		if err := c.checkLocked(c.writeBy); err != nil {
			return written, c.wrapError("write", err)
		}

		// The peer's last bytes, such as a TLS alert, arrive before its end. Otherwise chance would choose the error.
		room := bufferSize - c.peer.unread.Len()
		isPeerGone := c.peer.isClosed && !c.isSilent
		if isPeerGone && (c.unread.Len() == 0 || room < len(p)-written) {
			return written, c.wrapError("write", syscall.EPIPE)
		}

		if size := min(room, len(p)-written); size > 0 {
			c.peer.unread.Write(p[written : written+size])
			written += size
			c.changed.Broadcast()
		}
		if written == len(p) {
			return written, nil
		}
		c.changed.Wait()
	}
}

// checkLocked returns why a read or write cannot go on, or nil.
func (c *conn) checkLocked(by deadline) error {
	switch {
	case c.isClosed:
		return net.ErrClosed
	case !by.at.IsZero() && !time.Now().Before(by.at):
		return os.ErrDeadlineExceeded
	case c.isReset:
		return syscall.ECONNRESET
	}
	return nil
}

func (c *conn) wrapError(op string, err error) error {
	return &net.OpError{Op: op, Net: c.address.Network(), Source: c.address, Addr: c.peer.address, Err: err}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	c.isClosed, c.unread = true, bytes.Buffer{}
	delete(c.owner.network.conns, c)
	c.changed.Broadcast()
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.address }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.peer.address }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error { return c.moveDeadlines(t, &c.readBy, &c.writeBy) }

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { return c.moveDeadlines(t, &c.readBy) }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.moveDeadlines(t, &c.writeBy) }

// deadline is a time, and the timer that wakes a connection then. The zero value never passes.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (c *conn) moveDeadlines(to time.Time, deadlines ...*deadline) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	if c.isClosed {
		return c.wrapError("set", net.ErrClosed)
	}

	for _, d := range deadlines {
		if d.timer != nil {
			d.timer.Stop()
		}
		*d = deadline{at: to}
		if to.After(time.Now()) {
			d.timer = time.AfterFunc(time.Until(to), func() { wakeAll(c.changed) })
		}
	}
	c.changed.Broadcast()
	return nil
}

// wakeAll takes the lock, so that it misses no goroutine between its check and its wait.
func wakeAll(changed *sync.Cond) {
	changed.L.Lock()
	defer changed.L.Unlock()
	changed.Broadcast()
}
