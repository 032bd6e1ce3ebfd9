package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"dominion/internal/modules/sockets"
)

const dialTime = 10 * time.Second

// dialPort connects to a port of this machine. Without an address it tries the loopback addresses of IPv4 and IPv6,
// and then the one address on which the port listens.
func dialPort(ctx context.Context, address string, port uint16) (net.Conn, error) {
	dial := func(a netip.Addr) (net.Conn, error) {
		return (&net.Dialer{Timeout: dialTime}).DialContext(ctx, "tcp", netip.AddrPortFrom(a, port).String())
	}
	if address == "" {
		conn, err := dial(netip.AddrFrom4([4]byte{127, 0, 0, 1}))
		if err == nil {
			return conn, nil
		}
		if conn, _ = dial(netip.IPv6Loopback()); conn != nil { // The first error says more.
			return conn, nil
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return nil, err
		}
	}
	listening, err := sockets.ListenAddresses(port)
	if err != nil {
		return nil, err
	}
	own, err := ownAddresses()
	if err != nil {
		return nil, err
	}
	to, err := chooseAddress(address, port, listening, own)
	if err != nil {
		return nil, err
	}
	return dial(to)
}

// chooseAddress returns an address of this machine on which a socket of this machine listens. Either test alone
// could lead to another host: a server may bind an address that has moved away, and a load balancer passes on the
// ports of its addresses.
func chooseAddress(wanted string, port uint16, listening, own []netip.Addr) (none netip.Addr, _ error) {
	foreign := func(a netip.Addr) bool { return !a.IsLoopback() && !slices.Contains(own, a) }
	if wanted == "" {
		switch found := slices.DeleteFunc(slices.Clone(listening), foreign); len(found) {
		case 0:
			if slices.ContainsFunc(listening, netip.Addr.IsUnspecified) {
				return none, fmt.Errorf("port %d is listening, but refuses connections over loopback; if the server "+
					"is bound to an interface, specify that interface's address with --address", port)
			}
			return none, fmt.Errorf("connection refused: nothing listens on port %d of this machine", port)
		case 1:
			return found[0], nil
		default:
			return none, fmt.Errorf("port %d listens on several addresses, %v; choose one with --address", port, found)
		}
	}
	to, err := netip.ParseAddr(wanted)
	if to = to.Unmap(); err != nil || foreign(to) {
		return none, fmt.Errorf("%q is not an address of this machine; a tunnel cannot connect to other hosts", wanted)
	}
	if !slices.Contains(listening, to) && !slices.ContainsFunc(listening, netip.Addr.IsUnspecified) {
		return none, fmt.Errorf("connection refused: nothing listens on port %d of %s", port, to)
	}
	return to, nil
}

// ownAddresses returns the addresses of the interfaces, without those that would need a zone.
func ownAddresses() (own []netip.Addr, _ error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list this machine's addresses: %w", err)
	}
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && (p.Addr().Is4() || !p.Addr().IsLinkLocalUnicast()) {
			own = append(own, p.Addr())
		}
	}
	return own, nil
}
