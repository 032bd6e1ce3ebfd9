// Package sockets opens the connections and listeners of a fleet. They are the kernel's, unless a test has put a
// simulated network into the context. The program itself has no such network.
package sockets

import (
	"context"
	"net"
)

// Network dials and listens. The zero value uses the kernel.
type Network struct{ simulator Simulator }

// Simulator takes the place of the kernel. Its methods are those of [Network].
type Simulator interface {
	Dial(ctx context.Context, d *net.Dialer, network, address string) (net.Conn, error)
	Listen(network, address string) (net.Listener, error)
}

// SimulatedUnixConn is what a [Simulator] accepts on a Unix socket. A server believes UID as it believes the kernel, so
// only tests may make one.
type SimulatedUnixConn struct {
	net.Conn
	UID uint32 // UID is the user of the peer.
}

// Simulate returns the network of a simulator. Only tests may call it.
func Simulate(s Simulator) Network { return Network{s} }

type networkKey struct{}

// WithNetwork returns a context in which [From] finds n.
func WithNetwork(ctx context.Context, n Network) context.Context {
	return context.WithValue(ctx, networkKey{}, n)
}

// From returns the network of a context, or else the kernel's.
func From(ctx context.Context) Network {
	n, _ := ctx.Value(networkKey{}).(Network)
	return n
}

// IsSimulated reports whether the network is a test's.
func (n Network) IsSimulated() bool { return n.simulator != nil }

// Dial is [net.Dialer.DialContext].
func (n Network) Dial(ctx context.Context, d *net.Dialer, network, address string) (net.Conn, error) {
	if n.IsSimulated() {
		return n.simulator.Dial(ctx, d, network, address)
	}
	return d.DialContext(ctx, network, address)
}

// Listen is [net.Listen].
func (n Network) Listen(network, address string) (net.Listener, error) {
	if n.IsSimulated() {
		return n.simulator.Listen(network, address)
	}
	return net.Listen(network, address)
}
