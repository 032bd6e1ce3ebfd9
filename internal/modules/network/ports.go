package network

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/modules/sockets"
	"dominion/module"
)

// socket is a line of a table in /proc/net.
type socket struct {
	Port
	inode uint64
}

// The states of a listening TCP socket and an unconnected UDP socket (include/net/tcp_states.h).
const (
	tcpListen = 0x0a
	udpClosed = 0x07
)

// readListeners lists the listening sockets of tcp, udp or all.
func readListeners(protocol string) (all []socket, _ error) {
	for _, t := range []struct {
		file, protocol string
		state          uint64
	}{{"tcp", "tcp", tcpListen}, {"tcp6", "tcp", tcpListen}, {"udp", "udp", udpClosed}, {"udp6", "udp", udpClosed}} {
		if protocol != "all" && protocol != t.protocol {
			continue
		}
		text, err := sockets.ReadTable("/proc/self/net/" + t.file)
		if err != nil {
			return nil, err
		}
		all = append(all, parseSockets(text, t.protocol, t.state)...)
	}
	return all, nil
}

func ports(ctx context.Context, _ *module.Env, in PortsIn) (Ports, error) {
	all, err := readListeners(in.Protocol)
	if err != nil {
		return Ports{}, err
	}
	all = slices.DeleteFunc(all, func(s socket) bool { return in.Port != 0 && s.Port.Port != in.Port })
	slices.SortFunc(all, func(a, b socket) int {
		return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.Port.Port, b.Port.Port), cmp.Compare(a.Address, b.Address), cmp.Compare(a.inode, b.inode))
	})
	out := Ports{Ports: []Port{}, Cut: max(0, len(all)-maxPorts)}
	all = all[:min(len(all), maxPorts)]
	if err := holders(ctx, all); err != nil {
		return Ports{}, err
	}
	for _, s := range all {
		out.Ports = append(out.Ports, s.Port)
	}
	return out, nil
}

// parseSockets returns the sockets in one state from /proc/net/tcp or a similar table (proc(5)).
func parseSockets(text, protocol string, state uint64) []socket {
	var all []socket
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 10 {
			continue
		}
		st, err := strconv.ParseUint(f[3], 16, 8)
		if err != nil || st != state {
			continue
		}
		addr, port, ok := sockets.ParseEndpoint(f[1])
		uid, uidErr := strconv.ParseUint(f[7], 10, 32)
		inode, inodeErr := strconv.ParseUint(f[9], 10, 64)
		if ok && uidErr == nil && inodeErr == nil {
			all = append(all, socket{Port: Port{Protocol: protocol, Address: addr, Port: port, UID: uint32(uid)}, inode: inode})
		}
	}
	return all
}

// holders finds a process that has each socket open.
func holders(ctx context.Context, all []socket) error {
	wanted := map[uint64][]int{}
	for i, s := range all {
		if s.inode != 0 {
			wanted[s.inode] = append(wanted[s.inode], i)
		}
	}
	pids, err := os.ReadDir("/proc")
	if err != nil {
		return fmt.Errorf("list processes: %w", err)
	}
	for _, p := range pids {
		pid, err := strconv.Atoi(p.Name())
		if err != nil || len(wanted) == 0 {
			continue
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		dir := filepath.Join("/proc", p.Name())
		fds, err := os.ReadDir(filepath.Join(dir, "fd"))
		if err != nil {
			continue // the process has exited, or access is denied
		}
		for _, fd := range fds {
			to, err := os.Readlink(filepath.Join(dir, "fd", fd.Name()))
			inode, ok := parseSocketLink(to)
			if err != nil || !ok {
				continue
			}
			for _, i := range wanted[inode] {
				all[i].PID, all[i].Program = pid, word(dir, "comm")
			}
			delete(wanted, inode) // one process is enough: the others inherited the socket
		}
	}
	return nil
}

// parseSocketLink reads "socket:[123]".
func parseSocketLink(s string) (inode uint64, ok bool) {
	s, ok = strings.CutPrefix(s, "socket:[")
	n, err := strconv.ParseUint(strings.TrimSuffix(s, "]"), 10, 64)
	return n, ok && err == nil
}
