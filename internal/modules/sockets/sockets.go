// Package sockets reads the kernel's tables of sockets in /proc/net (proc(5)).
package sockets

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

const maxTable = 64 << 20 // bytes of a table in /proc/net

// ReadTable reads a table in /proc/net. A missing file is empty, because a kernel may lack IPv6.
func ReadTable(file string) (string, error) {
	f, err := os.Open(file)
	if os.IsNotExist(err) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("list ports: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxTable+1))
	if err == nil && len(b) > maxTable {
		err = fmt.Errorf("%s is larger than %d bytes", file, maxTable)
	}
	return string(b), err
}

// ParseEndpoint parses "0100007F:0016": an address as four-byte words in host byte order, and a port.
func ParseEndpoint(s string) (addr string, port int, ok bool) {
	a, p, ok := strings.Cut(s, ":")
	b, err := hex.DecodeString(a)
	n, portErr := strconv.ParseUint(p, 16, 16)
	if !ok || err != nil || portErr != nil || len(b) != 4 && len(b) != 16 {
		return "", 0, false
	}
	for i := 0; i < len(b); i += 4 {
		binary.NativeEndian.PutUint32(b[i:], binary.BigEndian.Uint32(b[i:]))
	}
	ip, ok := netip.AddrFromSlice(b)
	return ip.String(), int(n), ok
}

// tcpTables returns the TCP sockets of IPv4 and IPv6 as one table.
func tcpTables() (string, error) {
	four, err := ReadTable("/proc/self/net/tcp")
	if err != nil {
		return "", err
	}
	six, err := ReadTable("/proc/self/net/tcp6")
	return four + six, err
}

// ListenAddresses returns the addresses on which a TCP port listens, sorted.
func ListenAddresses(port uint16) (all []netip.Addr, _ error) {
	text, err := tcpTables()
	const listening = "0A" // This is TCP_LISTEN of include/net/tcp_states.h.
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 4 || f[3] != listening {
			continue
		}
		address, number, _ := ParseEndpoint(f[1])
		if a, err := netip.ParseAddr(address); err == nil && number == int(port) {
			all = append(all, a.Unmap())
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all), err
}

// Closed reports whether this machine has the TCP socket from local to remote, and no process holds it any
// more. The kernel keeps such a socket for a minute.
func Closed(local, remote netip.AddrPort) bool {
	is := func(field string, want netip.AddrPort) bool {
		text, port, _ := ParseEndpoint(field)
		a, err := netip.ParseAddr(text)
		return err == nil && a.Unmap() == want.Addr().Unmap() && port == int(want.Port())
	}
	text, _ := tcpTables() // Without the tables nothing is known.
	port := fmt.Sprintf(":%04X ", remote.Port())
	for line := range strings.Lines(text) {
		if !strings.Contains(line, port) {
			continue
		}
		if f := strings.Fields(line); len(f) >= 10 && is(f[1], local) && is(f[2], remote) {
			return f[9] == "0"
		}
	}
	return false
}
