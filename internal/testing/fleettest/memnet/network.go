// Package memnet is a network in memory that a test can cut. It has TCP between hosts, and Unix sockets within a host.
// It has no names, no UDP and no delay. All its waits let the clock of testing/synctest advance.
package memnet

import (
	"net/netip"
	"sync"
)

// Network joins hosts. All types of this package are safe for concurrent use.
type Network struct {
	mu        sync.Mutex // mu also covers all hosts, processes, listeners and connections.
	changed   *sync.Cond // changed wakes the goroutines that dial.
	lastIP    netip.Addr
	hosts     map[netip.Addr]*Host
	listeners map[string]*listener // The key of listeners is IP:PORT or a path.
	conns     map[*conn]bool
	cuts      map[*cut]bool
}

// New returns a network without hosts.
func New() *Network {
	n := &Network{
		// If code dials such an address through the kernel by mistake, it does not leave the machine.
		lastIP: netip.MustParseAddr("127.1.0.0"),
		hosts:  make(map[netip.Addr]*Host), listeners: make(map[string]*listener),
		conns: make(map[*conn]bool), cuts: make(map[*cut]bool),
	}
	n.changed = sync.NewCond(&n.mu)
	return n
}

// Host is a machine with one address.
type Host struct {
	network  *Network
	ip       netip.Addr
	lastPort uint16
}

// AddHost returns a host with the next free address.
func (n *Network) AddHost() *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastIP = n.lastIP.Next()
	h := &Host{network: n, ip: n.lastIP}
	n.hosts[h.ip] = h
	return h
}

// Address returns IP:PORT for a port of the host.
func (h *Host) Address(port uint16) string { return netip.AddrPortFrom(h.ip, port).String() }

// pickPortLocked returns the host's address with its next ephemeral port.
func (h *Host) pickPortLocked() netip.AddrPort {
	h.lastPort = max(h.lastPort+1, 32768)
	return netip.AddrPortFrom(h.ip, h.lastPort)
}

// Fault is the way in which a link fails.
type Fault int

const (
	// Silence lets nothing through, not even the end of a connection. Dials wait, and writes fill their buffer.
	// Everything arrives when the link heals, as TCP would repeat it.
	Silence Fault = iota
	// Reset breaks the open connections, and refuses new ones.
	Reset
	// Firewall lets the open connections pass, and new ones wait.
	Firewall
)

// cut is a fault between two hosts. If other is nil, it is between one and all others.
type cut struct {
	fault      Fault
	one, other *Host
}

func (c *cut) separates(a, b *Host) bool {
	if b == c.one {
		a, b = b, a
	}
	return a != b && a == c.one && (c.other == nil || c.other == b)
}

// Cut separates the host from all others until heal is called. Cuts may overlap.
func (h *Host) Cut(fault Fault) (heal func()) { return h.CutLink(nil, fault) }

// CutLink separates two hosts, in both directions, until heal is called.
func (h *Host) CutLink(other *Host, fault Fault) (heal func()) {
	n, added := h.network, &cut{fault, h, other}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[added] = true
	n.applyCutsLocked()

	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.cuts, added)
		n.applyCutsLocked()
	}
}

func (n *Network) applyCutsLocked() {
	for c := range n.conns {
		a, b := c.owner.host, c.peer.owner.host
		c.isSilent = n.isCutLocked(a, b, Silence)
		c.isReset = c.isReset || n.isCutLocked(a, b, Reset)
		c.changed.Broadcast()
	}
	n.changed.Broadcast()
}

func (n *Network) isCutLocked(a, b *Host, fault Fault) bool {
	for c := range n.cuts {
		if c.fault == fault && c.separates(a, b) {
			return true
		}
	}
	return false
}
