package boot

import (
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"dominion/internal/provision/mac"
)

func addrs(words ...string) (all []netip.Addr) {
	for _, w := range words {
		all = append(all, netip.MustParseAddr(w))
	}
	return all
}

func addrRange(first, last string) Range {
	return Range{netip.MustParseAddr(first), netip.MustParseAddr(last)}
}

// card returns a known network card. addr may be empty.
func card(hw, name, addr string) Host {
	h := Host{Name: name}
	h.MAC, _ = mac.ParseCard(hw)
	h.Addr, _ = netip.ParseAddr(addr)
	return h
}

// site has a network on the server's link, and one behind a relay.
func site() DHCP {
	return DHCP{
		Networks: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("198.51.100.0/25")},
		Ranges:   []Range{addrRange("198.51.100.50", "198.51.100.120"), addrRange("192.0.2.100", "192.0.2.199")},
		Routers:  addrs("198.51.100.1", "192.0.2.254"),
		Files:    []string{"192.0.2.1:51237"}, Interfaces: []string{"server"},
		DNS: addrs("192.0.2.2", "192.0.2.3"), Domain: "example.org", TFTPRoot: "/tmp",
		Hosts: []Host{card("52:54:00:AA:00:01", "n0001", "192.0.2.11"), card("52:54:00:aa:00:02", "n0002", "")},
	}
}

func TestConfigRefuses(t *testing.T) {
	fixed := func(a string) func(*DHCP) { return func(d *DHCP) { d.Hosts[0].Addr = netip.MustParseAddr(a) } }
	network := func(n string) func(*DHCP) { return func(d *DHCP) { d.Networks[1] = netip.MustParsePrefix(n) } }
	second := func(first, last string) func(*DHCP) { return func(d *DHCP) { d.Ranges[0] = addrRange(first, last) } }
	for want, change := range map[string]func(*DHCP){
		"no network was specified":                                func(d *DHCP) { d.Networks = nil },
		"no address range was specified":                          func(d *DHCP) { d.Ranges = nil },
		"the address of the boot file server is missing":          func(d *DHCP) { d.Files = nil },
		`"2001:db8::/64" is IPv6`:                                 network("2001:db8::/64"),
		"use 198.51.100.0/24":                                     network("198.51.100.1/24"),
		"networks 192.0.2.0/24 and 192.0.2.128/25 overlap":        network("192.0.2.128/25"),
		"10.0.0.1 is not in 192.0.2.0/24 or 198.51.100.0/25":      second("10.0.0.1", "10.0.0.9"),
		"ends before it begins":                                   second("192.0.2.9", "192.0.2.5"),
		"spans two networks":                                      second("192.0.2.200", "198.51.100.9"),
		"ranges 192.0.2.50-192.0.2.100 and 192.0.2.100-":          second("192.0.2.50", "192.0.2.100"),
		"198.51.100.127 is the broadcast address of 198.51.100.0": second("198.51.100.9", "198.51.100.127"),
		"2001:db8::1 is IPv6":                                     second("2001:db8::1", "2001:db8::9"),
		"address 10.0.0.1 of n0001 is not in":                     fixed("10.0.0.1"),
		"192.0.2.0 of n0001 is the network address":               fixed("192.0.2.0"),
		"192.0.2.255 of n0001 is the broadcast address":           fixed("192.0.2.255"),
		"of n0001 is IPv6":                                        fixed("2001:db8::1"),
		"the router 10.0.0.1 is not in":                           func(d *DHCP) { d.Routers = addrs("10.0.0.1") },
		"has two routers":                                         func(d *DHCP) { d.Routers = addrs("192.0.2.7", "192.0.2.8") },
		"the server ::1 is IPv6":                                  func(d *DHCP) { d.DNS = addrs("::1") },
		"[2001:db8::1]:80 is IPv6":                                func(d *DHCP) { d.Files[0] = "[2001:db8::1]:80" },
		"no machine can reach the boot files":                     func(d *DHCP) { d.Files[0] = "0.0.0.0:80" },
		"use an IP address":                                       func(d *DHCP) { d.Files[0] = strings.Repeat("a.", 50) + "org:80" },
		"not a valid interface name":                              func(d *DHCP) { d.Interfaces[0] = "eth0\nuser=x" },
		"not a valid domain name":                                 func(d *DHCP) { d.Domain = "a\nb" },
		"the TFTP directory":                                      func(d *DHCP) { d.TFTPRoot = "/a b" },
		"not a valid machine name":                                func(d *DHCP) { d.Hosts[0].Name = "a b" },
		"not a MAC address":                                       func(d *DHCP) { d.Hosts[0].MAC = net.HardwareAddr{2} },
		"n0001 and n0002 have the same MAC address":               func(d *DHCP) { d.Hosts[1].MAC = d.Hosts[0].MAC },
		"n0001 and n0002 have the same address":                   func(d *DHCP) { d.Hosts[1].Addr = d.Hosts[0].Addr },
		"an InfiniBand port needs an address of its own":          func(d *DHCP) { d.Hosts[1] = card("0x0002c903000c7811", "n0001", "192.0.2.11") },
	} {
		d := site()
		change(&d)
		for _, server := range []string{Dnsmasq, ISC, Kea} {
			if _, _, err := d.Config(server); !errors.Is(err, ErrText) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v; want an error with %q", server, err, want)
			}
		}
	}
	if _, _, err := site().Config("dhcpcd"); !errors.Is(err, ErrText) {
		t.Errorf("for another server: %v", err)
	}
}

func TestKeaWarnsOfAddressesThatItMayWithhold(t *testing.T) {
	for want, second := range map[string]Host{
		"the network cards of n0001 share an address": card("52:54:00:aa:00:03", "n0001", "192.0.2.11"),
		"192.0.2.0/24 has Ethernet and InfiniBand":    card("0x0002c903000c7811", "n0001", "192.0.2.12"),
		"": card("0x0002c903000c7811", "n0001", "198.51.100.5"),
	} {
		d := site()
		d.Hosts = append(d.Hosts, second)
		_, warnings, err := d.Config(Kea)
		if got := strings.Join(warnings, "; "); err != nil || !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("with %+v: %q, %v; want the warning %q", second, got, err, want)
		}
		if _, warnings, _ := d.Config(Dnsmasq); len(warnings) > 0 {
			t.Errorf("with %+v dnsmasq warns: %q", second, warnings)
		}
	}
}

func TestKea3DiffersOnlyInRenamedKeys(t *testing.T) {
	d := site()
	d.Files = append(d.Files, "198.51.100.2:51237")
	old, _, _ := d.Config(Kea)
	got, _, err := d.Config(Kea3)
	renamed := strings.NewReplacer(
		"only-if-required", "only-in-additional-list", "require-client-classes", "evaluate-additional-classes",
	).Replace(string(old))
	var have, want any
	err = errors.Join(err, json.Unmarshal(got, &have), json.Unmarshal([]byte(renamed), &want))
	if err != nil || renamed == string(old) || !reflect.DeepEqual(have, want) {
		t.Errorf("for Kea 3: %v\n%s\nwant\n%s", err, got, renamed)
	}
}

func TestConfigWarns(t *testing.T) {
	for want, change := range map[string]func(*DHCP){
		"": func(*DHCP) {},
		"contains the fixed address of n0001, which": func(d *DHCP) { d.Hosts[0].Addr = netip.MustParseAddr("192.0.2.100") },
		"contains 192.0.2.150, the address of":       func(d *DHCP) { d.Routers[1] = netip.MustParseAddr("192.0.2.150") },
		"198.51.100.0/25 has no range":               func(d *DHCP) { d.Ranges = d.Ranges[1:] },
		"198.51.100.0/25 has no router":              func(d *DHCP) { d.Routers = nil },
	} {
		d := site()
		change(&d)
		_, warnings, err := d.Config(ISC)
		if err != nil || len(warnings) != min(len(want), 1) || !strings.Contains(strings.Join(warnings, ""), want) {
			t.Errorf("warnings %q, %v; want %q", warnings, err, want)
		}
	}
}
