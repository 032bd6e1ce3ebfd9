package boot

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/provision/mac"
	"dominion/target"
)

// noIPv6 follows an IPv6 address in an error.
const noIPv6 = "is IPv6, and network boot works over IPv4 only"

// ParseNetwork reads an IPv4 network with a prefix length or a netmask. It refuses the address of a machine
// in the place of the network's.
func ParseNetwork(s string) (netip.Prefix, error) {
	text, size, _ := strings.Cut(strings.TrimSpace(s), "/")
	if a, err := netip.ParseAddr(text); err == nil && !a.Is4() {
		return netip.Prefix{}, fmt.Errorf("%.80q %s", s, noIPv6)
	}
	if mask, err := netip.ParseAddr(size); err == nil && mask.Is4() {
		if ones, bits := net.IPMask(mask.AsSlice()).Size(); bits != 0 {
			size = strconv.Itoa(ones)
		}
	}
	p, err := netip.ParsePrefix(text + "/" + size)
	switch {
	case err != nil:
		return p, fmt.Errorf("%.80q is not an IPv4 network such as 192.0.2.0/24 or 192.0.2.0/255.255.255.0", s)
	case p != p.Masked():
		return p, fmt.Errorf("%.80q is a host address, not a network; use %s", s, p.Masked())
	}
	return p, nil
}

func (d DHCP) check() error {
	return cmp.Or(d.checkNetworks(), d.checkServers(), d.checkRanges(), d.checkWords(), d.checkHosts())
}

func (d DHCP) checkNetworks() error {
	if len(d.Networks) == 0 {
		return unusable("no network was specified")
	}
	for i, n := range d.Networks {
		if _, err := ParseNetwork(n.String()); err != nil {
			return unusable("%v", err)
		}
		if j := slices.IndexFunc(d.Networks[:i], n.Overlaps); j >= 0 {
			return unusable("the networks %s and %s overlap", d.Networks[j], n)
		}
	}
	return nil
}

// networkOf returns the network that contains an address, or zero.
func (d DHCP) networkOf(a netip.Addr) netip.Prefix {
	for _, n := range d.Networks {
		if n.Contains(a) {
			return n
		}
	}
	return netip.Prefix{}
}

// Serves reports whether an address is in one of the networks.
func (d DHCP) Serves(a netip.Addr) bool { return d.networkOf(a).IsValid() }

// checkMember checks that a machine in one of the networks can have an address. what names the address.
func (d DHCP) checkMember(what string, a netip.Addr) error {
	n := d.networkOf(a)
	switch {
	case a.Is6():
		return unusable("%s %s", what, noIPv6)
	case !n.IsValid():
		return unusable("%s is not in %s", what, joined(d.Networks, " or "))
	case a == n.Addr():
		return unusable("%s is the network address of %s, and cannot be assigned to a machine", what, n)
	case binary.BigEndian.Uint32(a.AsSlice())|^(^uint32(0)>>n.Bits()) == ^uint32(0):
		return unusable("%s is the broadcast address of %s, and cannot be assigned to a machine", what, n)
	}
	return nil
}

func (d DHCP) checkRanges() error {
	if len(d.Ranges) == 0 {
		return unusable("no address range was specified")
	}
	for i, r := range d.Ranges {
		for _, end := range []netip.Addr{r.First, r.Last} {
			if err := d.checkMember(fmt.Sprintf("in the range %s, %s", r, end), end); err != nil {
				return err
			}
		}
		switch j := slices.IndexFunc(d.Ranges[:i], func(o Range) bool { return o.contains(r.First) || r.contains(o.First) }); {
		case r.Last.Less(r.First):
			return unusable("the range %s ends before it begins", r)
		case d.networkOf(r.First) != d.networkOf(r.Last):
			return unusable("the range %s spans two networks; specify a separate range for each", r)
		case j >= 0:
			return unusable("the ranges %s and %s overlap", d.Ranges[j], r)
		}
	}
	return nil
}

// maxFiles limits HOST:PORT of the boot files, so that each URL fits DHCP's field of 127 bytes.
const maxFiles = 127 - len("http:///boot/ipxe?mac=${netX/mac}")

func (d DHCP) checkServers() error {
	if len(d.Files) == 0 {
		return unusable("the address of the boot file server is missing")
	}
	for _, f := range d.Files {
		switch err := checkAddress("boot file server address", f); {
		case err != nil:
			return err
		case hostAddr(f).Is6():
			return unusable("the boot file server address %s %s", f, noIPv6)
		case hostAddr(f).IsUnspecified():
			return unusable("no machine can reach the boot files at %s; specify an address of the overlord's host", f)
		case len(f) > maxFiles:
			return unusable("the boot file server address is longer than %d bytes; use an IP address", maxFiles)
		}
	}
	for _, a := range slices.Concat(d.TFTP, d.DNS) {
		if !a.Is4() {
			return unusable("the server %s %s", a, noIPv6)
		}
	}
	for i, a := range d.Routers {
		if err := d.checkMember("the router "+a.String(), a); err != nil {
			return err
		}
		if j := slices.IndexFunc(d.Routers[:i], d.networkOf(a).Contains); j >= 0 {
			return unusable("%s has two routers, %s and %s", d.networkOf(a), d.Routers[j], a)
		}
	}
	return nil
}

// checkWords refuses text that could change the meaning of a configuration file.
func (d DHCP) checkWords() error {
	for _, name := range d.Interfaces {
		if !word(name, ".-_") {
			return unusable("%.80q is not a valid interface name", name)
		}
	}
	if d.Domain != "" && !word(d.Domain, ".-") {
		return unusable("%.80q is not a valid domain name", d.Domain)
	}
	if d.TFTPRoot != "" && !word(d.TFTPRoot, "/.-_") {
		return unusable("the TFTP directory %.200q may contain only letters, digits and / . - _", d.TFTPRoot)
	}
	return nil
}

func (d DHCP) checkHosts() error {
	cards, owners := map[string]Host{}, map[netip.Addr]Host{}
	for _, h := range d.Hosts {
		if _, err := mac.ParseCard(h.MAC.String()); err != nil {
			return unusable("machine %.80q: %v", h.Name, err)
		}
		if h.Name != "" && !word(h.Name, ".-") {
			return unusable("%.80q is not a valid machine name", h.Name)
		}
		if other, ok := cards[string(h.MAC)]; ok {
			return unusable("%s and %s have the same MAC address, %s", other.label(), h.label(), h.MAC)
		}
		cards[string(h.MAC)] = h
		if !h.Addr.IsValid() {
			continue
		}
		if err := d.checkMember(fmt.Sprintf("the address %s of %s", h.Addr, h.label()), h.Addr); err != nil {
			return err
		}
		switch other, shared := owners[h.Addr]; {
		case shared && other.Name != h.Name:
			return unusable("%s and %s have the same address, %s", other.label(), h.label(), h.Addr)
		case shared && other.clientID()+h.clientID() != "":
			return unusable("%s has the address %s on two network cards; an InfiniBand port needs an address of "+
				"its own", h.label(), h.Addr)
		}
		owners[h.Addr] = h
	}
	return nil
}

// warnings describes settings that work, but often by mistake.
func (d DHCP) warnings() []string {
	var all []string
	warn := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	servers := slices.Concat(d.Routers, d.TFTP, d.DNS)
	for _, f := range d.Files {
		servers = append(servers, hostAddr(f))
	}
	slices.SortFunc(servers, netip.Addr.Compare)
	servers = slices.Compact(servers)
	for _, s := range d.subnets() {
		if len(s.ranges) == 0 {
			warn("%s has no range, so only machines with a fixed address are served there", s.network)
		}
		if files := hostAddr(s.files); files.IsValid() && !s.network.Contains(files) && !s.router.IsValid() {
			warn("%s has no router, so its machines cannot reach the boot files at %s", s.network, s.files)
		}
	}
	for _, r := range d.Ranges {
		var names []string
		for _, h := range d.Hosts {
			if h.Addr.IsValid() && r.contains(h.Addr) {
				names = append(names, cmp.Or(h.Name, h.Addr.String()))
			}
		}
		if slices.Sort(names); len(names) > 0 {
			warn("the range %s contains the fixed address of %.200s, which another machine may get", r, target.Fold(slices.Compact(names)))
		}
		for _, a := range servers {
			if a.IsValid() && r.contains(a) {
				warn("the range %s contains %s, the address of a router or server", r, a)
			}
		}
	}
	return all
}
