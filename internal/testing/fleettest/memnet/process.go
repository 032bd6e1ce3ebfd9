package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"syscall"
)

// Process owns sockets on a host. It implements sockets.Simulator.
type Process struct {
	network   *Network
	host      *Host
	hasExited bool
}

// NewProcess returns a process without sockets.
func (h *Host) NewProcess() *Process { return &Process{network: h.network, host: h} }

// Exit closes all sockets of the process, as the kernel would. It gets no new ones.
func (p *Process) Exit() {
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()
	p.hasExited = true
	for _, l := range n.listeners {
		if l.owner == p {
			l.closeLocked()
		}
	}
	for c := range n.conns {
		if c.owner == p {
			c.closeLocked()
		}
	}
	n.changed.Broadcast()
}

// Dial connects to IP:PORT, or to the path of a Unix socket. Of d it uses Timeout, and Control without a socket.
func (p *Process) Dial(ctx context.Context, d *net.Dialer, network, address string) (net.Conn, error) {
	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	if d.Control != nil {
		if err := d.Control(network, address, nil); err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
	}

	var c *conn
	var err error
	if network == "unix" {
		c, err = p.dialUnix(address)
	} else {
		c, err = p.dialTCP(ctx, address)
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return c, nil
}

func (p *Process) dialUnix(path string) (*conn, error) {
	if _, err := os.Stat(path); err != nil {
		return nil, err
	}

	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	l := p.network.listeners[path]
	if l == nil || l.owner.host != p.host {
		return nil, syscall.ECONNREFUSED
	}
	return l.connectLocked(p, &net.UnixAddr{Net: "unix", Name: "@"})
}

func (p *Process) dialTCP(ctx context.Context, address string) (*conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}

	n := p.network
	defer context.AfterFunc(ctx, func() { wakeAll(n.changed) })()
	n.mu.Lock()
	defer n.mu.Unlock()
	far := n.hosts[to.Addr()]
	isDropped := func() bool { return n.isCutLocked(p.host, far, Silence) || n.isCutLocked(p.host, far, Firewall) }
	for isDropped() && ctx.Err() == nil && !p.hasExited {
		n.changed.Wait()
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	l := n.listeners[to.String()]
	if l == nil || n.isCutLocked(p.host, far, Reset) {
		return nil, syscall.ECONNREFUSED
	}
	return l.connectLocked(p, net.TCPAddrFromAddrPort(p.host.pickPortLocked()))
}
