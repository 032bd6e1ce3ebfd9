package memnet

import (
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"

	"dominion/internal/sys/sockets"
)

// backlog is how many connections may wait for Accept. Further ones are refused.
const backlog = 4096

type listener struct {
	owner    *Process
	address  net.Addr
	changed  *sync.Cond
	waiting  []*conn
	isClosed bool
}

// Listen opens a port at the host's own IP address, or a Unix socket. An empty file stands for the latter on disk.
func (p *Process) Listen(network, address string) (net.Listener, error) {
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()
	bound, err := p.bindLocked(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}

	l := &listener{owner: p, address: bound, changed: sync.NewCond(&n.mu)}
	n.listeners[bound.String()] = l
	return l, nil
}

func (p *Process) bindLocked(network, address string) (net.Addr, error) {
	switch {
	case p.hasExited:
		return nil, net.ErrClosed
	case p.network.listeners[address] != nil:
		return nil, syscall.EADDRINUSE
	case network == "unix":
		return &net.UnixAddr{Net: network, Name: address}, os.WriteFile(address, nil, 0o600)
	}

	at, err := netip.ParseAddrPort(address)
	if err != nil || at.Addr() != p.host.ip {
		return nil, syscall.EADDRNOTAVAIL
	}
	if at.Port() == 0 {
		at = p.host.pickPortLocked()
	}
	return net.TCPAddrFromAddrPort(at), nil
}

// connectLocked queues a new connection for Accept, and returns the client's end.
func (l *listener) connectLocked(client *Process, from net.Addr) (*conn, error) {
	if client.hasExited || len(l.waiting) == backlog {
		return nil, syscall.ECONNREFUSED
	}

	n := client.network
	changed := sync.NewCond(&n.mu)
	near := &conn{owner: client, address: from, changed: changed}
	far := &conn{owner: l.owner, address: l.address, changed: changed, peer: near}
	near.peer = far
	n.conns[near], n.conns[far] = true, true

	l.waiting = append(l.waiting, far)
	l.changed.Broadcast()
	return near, nil
}

// Accept implements net.Listener. The peer of a Unix socket is the user who runs the test.
func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for len(l.waiting) == 0 && !l.isClosed {
		l.changed.Wait()
	}
	if l.isClosed {
		return nil, net.ErrClosed
	}

	c := l.waiting[0]
	l.waiting = l.waiting[1:]
	if l.address.Network() == "unix" {
		return &sockets.SimulatedUnixConn{Conn: c, UID: uint32(os.Getuid())}, nil
	}
	return c, nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.address }

// Close implements net.Listener.
func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if l.isClosed {
		return net.ErrClosed
	}

	l.closeLocked()
	if l.address.Network() == "unix" {
		_ = os.Remove(l.address.String()) // Package net ignores the error too.
	}
	return nil
}

func (l *listener) closeLocked() {
	l.isClosed = true
	delete(l.owner.network.listeners, l.address.String())
	for _, c := range l.waiting {
		c.closeLocked()
	}
	l.changed.Broadcast()
}
