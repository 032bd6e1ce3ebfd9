package provision

import (
	"net"
)

// host returns the address of host:port.
func host(addr string) string {
	h, _, err := net.SplitHostPort(addr)
	if err != nil {
		return "unknown"
	}
	return h
}
