package network

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"dominion/module"
)

func addresses(_ context.Context, _ *module.Env, _ none) (Interfaces, error) {
	list, err := net.Interfaces()
	if err != nil {
		return Interfaces{}, fmt.Errorf("list interfaces: %w", err)
	}
	slices.SortFunc(list, func(a, b net.Interface) int { return cmp.Compare(a.Name, b.Name) })
	out := Interfaces{Interfaces: []Interface{}, Cut: max(0, len(list)-maxInterfaces)}
	for _, i := range list[:min(len(list), maxInterfaces)] {
		dir := filepath.Join("/sys/class/net", i.Name)
		x := Interface{
			Name: i.Name, Up: i.Flags&net.FlagUp != 0, State: cmp.Or(word(dir, "operstate"), "unknown"), MAC: i.HardwareAddr.String(), MTU: i.MTU,
			RxBytes: number(dir, "statistics/rx_bytes"), TxBytes: number(dir, "statistics/tx_bytes"),
			RxErrors: number(dir, "statistics/rx_errors"), TxErrors: number(dir, "statistics/tx_errors"),
		}
		if speed, err := strconv.Atoi(word(dir, "speed")); err == nil && speed > 0 {
			x.SpeedMbps = speed
		}
		addrs, err := i.Addrs()
		if err != nil {
			return Interfaces{}, fmt.Errorf("addresses of %s: %w", i.Name, err)
		}
		x.Cut = max(0, len(addrs)-maxAddresses)
		for _, a := range addrs[:min(len(addrs), maxAddresses)] {
			x.Addresses = append(x.Addresses, a.String())
		}
		out.Interfaces = append(out.Interfaces, x)
	}
	return out, nil
}

// word reads a sysfs file. It returns "" if the file is missing or unreadable for this kind of interface.
func word(dir, name string) string {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

func number(dir, name string) uint64 {
	n, err := strconv.ParseUint(word(dir, name), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

func routes(_ context.Context, _ *module.Env, in RoutesIn) (Routes, error) {
	var all []Route
	for _, family := range []struct {
		name   string
		number int
	}{{"4", syscall.AF_INET}, {"6", syscall.AF_INET6}} {
		if in.Family != "all" && in.Family != family.name {
			continue
		}
		b, err := syscall.NetlinkRIB(syscall.RTM_GETROUTE, family.number)
		if err != nil {
			return Routes{}, fmt.Errorf("read the kernel's IPv%s routes: %w", family.name, err)
		}
		some, err := parseRoutes(b, family.number, interfaceName)
		if err != nil {
			return Routes{}, err
		}
		all = append(all, some...)
	}
	if !in.All {
		all = slices.DeleteFunc(all, func(r Route) bool { return r.Table != unix.RT_TABLE_MAIN })
	}
	slices.SortStableFunc(all, func(a, b Route) int {
		return cmp.Or(cmp.Compare(routeRank(a), routeRank(b)), cmp.Compare(a.To, b.To), cmp.Compare(a.Metric, b.Metric))
	})
	return Routes{Routes: append([]Route{}, all[:min(len(all), maxRoutes)]...), Cut: max(0, len(all)-maxRoutes)}, nil
}

// routeRank is the sort key that puts default routes first.
func routeRank(r Route) int {
	if p, err := netip.ParsePrefix(r.To); err == nil && p.Bits() == 0 {
		return 0
	}
	return 1
}

func interfaceName(index int) string {
	i, err := net.InterfaceByIndex(index)
	if err != nil {
		return strconv.Itoa(index) // the interface is gone
	}
	return i.Name
}

// parseRoutes reads the kernel's answer to RTM_GETROUTE (rtnetlink(7)).
func parseRoutes(b []byte, family int, name func(index int) string) ([]Route, error) {
	messages, err := syscall.ParseNetlinkMessage(b)
	if err != nil {
		return nil, fmt.Errorf("routes: %w", err)
	}
	var all []Route
	for i := range messages {
		m := &messages[i]
		if m.Header.Type != syscall.RTM_NEWROUTE || len(m.Data) < syscall.SizeofRtMsg || int(m.Data[0]) != family {
			continue
		}
		all = append(all, routesOf(m.Data, name)...)
	}
	return all, nil
}

// attributes yields the types and values of netlink attributes, and stops at a malformed one. The last one
// may lack its padding.
func attributes(b []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for rest := b; len(rest) >= unix.SizeofRtAttr; {
			n := int(binary.NativeEndian.Uint16(rest))
			if n < unix.SizeofRtAttr || n > len(rest) || !yield(binary.NativeEndian.Uint16(rest[2:]), rest[unix.SizeofRtAttr:n]) {
				return
			}
			rest = rest[min((n+3)&^3, len(rest)):]
		}
	}
}

// routesOf converts a message (struct rtmsg and attributes) to one route per next hop.
func routesOf(head []byte, name func(int) string) []Route {
	zero := netip.IPv4Unspecified()
	if head[0] == syscall.AF_INET6 {
		zero = netip.IPv6Unspecified()
	}
	r := Route{
		To: netip.PrefixFrom(zero, int(head[1])).String(), Table: uint32(head[4]),
		Origin: byteName(origins, head[5]), Kind: byteName(kinds, head[7]),
	}
	var hops []byte
	for kind, value := range attributes(head[unix.SizeofRtMsg:]) {
		addr, isAddr := netip.AddrFromSlice(value)
		switch kind {
		case syscall.RTA_DST:
			if isAddr {
				r.To = netip.PrefixFrom(addr, int(head[1])).String()
			}
		case syscall.RTA_GATEWAY, unix.RTA_VIA:
			r.Via = gateway(kind, value)
		case rtaNexthopID:
			r.NexthopID, _ = native32(value)
		case syscall.RTA_PREFSRC:
			if isAddr {
				r.Source = addr.String()
			}
		case syscall.RTA_OIF:
			if n, ok := native32(value); ok {
				r.Interface = name(int(n))
			}
		case syscall.RTA_PRIORITY:
			r.Metric, _ = native32(value)
		case syscall.RTA_TABLE:
			if n, ok := native32(value); ok {
				r.Table = n
			}
		case syscall.RTA_MULTIPATH:
			hops = value
		}
	}
	if len(hops) == 0 {
		return []Route{r}
	}
	return r.split(hops, name)
}

// split returns one route per next hop. A hop has rtnh_len bytes: the 8 of struct rtnexthop, then
// attributes.
func (r Route) split(hops []byte, name func(int) string) []Route {
	var all []Route
	for len(hops) >= unix.SizeofRtNexthop {
		n := int(binary.NativeEndian.Uint16(hops))
		if n < unix.SizeofRtNexthop || n > len(hops) {
			break
		}
		hop := r
		hop.Interface = name(int(int32(binary.NativeEndian.Uint32(hops[4:]))))
		for kind, value := range attributes(hops[unix.SizeofRtNexthop:n]) {
			if kind == unix.RTA_GATEWAY || kind == unix.RTA_VIA {
				hop.Via = gateway(kind, value)
			}
		}
		all = append(all, hop)
		hops = hops[min((n+3)&^3, len(hops)):]
	}
	return all
}

// rtaNexthopID is RTA_NH_ID in linux/rtnetlink.h.
const rtaNexthopID = 30

// gateway returns the address in RTA_GATEWAY or RTA_VIA, or "". RTA_VIA holds a gateway of the other family
// (RFC 8950), after the two bytes of that family's number.
func gateway(kind uint16, value []byte) string {
	if kind == unix.RTA_VIA {
		value = value[min(2, len(value)):]
	}
	if addr, ok := netip.AddrFromSlice(value); ok {
		return addr.String()
	}
	return ""
}

func native32(b []byte) (uint32, bool) {
	if len(b) != 4 {
		return 0, false
	}
	return binary.NativeEndian.Uint32(b), true
}

// Names of the rtm_type and rtm_protocol values in rtnetlink(7).
var (
	kinds   = []string{"unspecified", "unicast", "local", "broadcast", "anycast", "multicast", "blackhole", "unreachable", "prohibit", "throw", "nat"}
	origins = map[byte]string{0: "", 1: "redirect", 2: "kernel", 3: "boot", 4: "static", 9: "ra", 16: "dhcp", 186: "bgp", 188: "ospf"}
)

// byteName returns the name of n, or its digits if it has no name.
func byteName[T []string | map[byte]string](names T, n byte) string {
	switch names := any(names).(type) {
	case []string:
		if int(n) < len(names) {
			return names[n]
		}
	case map[byte]string:
		if s, ok := names[n]; ok {
			return s
		}
	}
	return strconv.Itoa(int(n))
}
