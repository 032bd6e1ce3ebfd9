package confd

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// maxOverdue is how many datagrams WaitForReply takes after its timeout, so that a flood cannot hold it.
const maxOverdue = 1024

// read moves datagrams from the socket to c.in, until Close.
func (c *Client) read() {
	b := make([]byte, 1<<16)
	for c.raw.Read(hasDatagram) == nil {
		c.moving.Store(true)
		n, from, err := c.conn.ReadFromUDPAddrPort(b)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			select {
			case c.in <- packet{append([]byte(nil), b[:n]...), netip.AddrPortFrom(from.Addr().Unmap(), from.Port())}:
			case <-c.done:
				return
			}
		}
		c.moving.Store(false)
	}
}

// hasDatagram reports whether a socket has a datagram, and leaves it there.
func hasDatagram(fd uintptr) bool {
	_, _, err := syscall.Recvfrom(int(fd), nil, syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return err == nil
}

// ReceiveReply waits up to timeout for one datagram and passes it to HandleResponse. It reports whether
// one arrived, valid or not. With a timeout of 0 it takes a datagram that has arrived already.
func (c *Client) ReceiveReply(timeout time.Duration) bool {
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case p := <-c.in:
		c.HandleResponse(p.payload, p.from.Addr(), p.from.Port())
		return true
	case <-t.C:
		return c.receiveArrived()
	case <-c.done:
		return false
	}
}

// receiveArrived handles one datagram that has arrived, and reports whether there was one. It looks where
// a datagram goes, in that order, so it cannot miss one that is on its way: the socket, read, c.in.
func (c *Client) receiveArrived() bool {
	for {
		coming := false
		_ = c.raw.Control(func(fd uintptr) { coming = hasDatagram(fd) }) // it fails only after Close
		coming = coming || c.moving.Load()
		select {
		case p := <-c.in:
			c.HandleResponse(p.payload, p.from.Addr(), p.from.Port())
			return true
		case <-c.done:
			return false
		default:
		}
		if !coming {
			return false
		}
		time.Sleep(20 * time.Microsecond) // lets read run
	}
}
