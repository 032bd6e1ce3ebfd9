package provision

import (
	"net"
	"net/netip"
)

// host returns the address of host:port.
func host(addr string) string {
	h, _, err := net.SplitHostPort(addr)
	if err != nil {
		return "unknown"
	}
	return h
}

// addressText returns an IP address as text, and "" for an invalid one.
func addressText(a netip.Addr) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}
