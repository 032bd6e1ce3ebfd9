package boot

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"dominion/internal/provision/mac"
)

// DHCP describes the settings of a site's DHCP server for network boot. IPv4 only.
//
// Each range, router, fixed address, file server and TFTP server belongs to the network that contains its
// address. A network without a file server or TFTP server of its own uses the first one.
type DHCP struct {
	Networks   []netip.Prefix // required
	Ranges     []Range        // for machines without a fixed address; required
	Routers    []netip.Addr   // at most one in each network
	Files      []string       // host:port that serves /boot/; required
	Interfaces []string       // to listen on; empty: all
	DNS        []netip.Addr
	Domain     string
	// ServeDNS keeps dnsmasq's DNS server on. dnsmasq then cannot start beside a resolver that has port 53.
	ServeDNS bool
	// TFTPRoot is a folder with builds of iPXE, for PXE firmware. Empty: such firmware gets no file.
	TFTPRoot string
	TFTP     []netip.Addr // empty: the DHCP server itself; for Kea the host of Files
	Hosts    []Host
}

// Range holds the addresses from First to Last.
type Range struct{ First, Last netip.Addr }

// String returns FIRST-LAST.
func (r Range) String() string { return r.First.String() + "-" + r.Last.String() }

func (r Range) contains(a netip.Addr) bool { return !a.Less(r.First) && !r.Last.Less(a) }

// Host is one network card of a known machine. The cards of a machine have the same name, and may have the
// same address.
type Host struct {
	MAC  net.HardwareAddr // from mac.ParseCard
	Name string           // empty: none
	Addr netip.Addr       // zero: one from a range
}

// label names the card in messages.
func (h Host) label() string {
	if h.Name == "" {
		return h.MAC.String()
	}
	return h.Name
}

// clientID returns the DHCP client id of an InfiniBand port, which sends no hardware address (RFC 4390).
// FlexBoot, dhclient and NetworkManager put this prefix before the GUID. For Ethernet the result is empty.
func (h Host) clientID() string {
	if !mac.IsInfiniBand(h.MAC) {
		return ""
	}
	return "ff:00:00:00:00:00:02:00:00:02:c9:00:" + h.MAC.String()
}

// The builds of iPXE for UEFI. Firmware loads them by TFTP, or from the overlord by HTTP.
const (
	LoaderX64   = "ipxe.efi"
	LoaderARM64 = "ipxe-arm64.efi"
)

// loader is the build of iPXE for one kind of firmware.
type loader struct {
	tag           string
	architectures []int // values of option 93, from IANA's Processor Architecture Types
	file          string
	http          bool // the firmware wants a URL, and ignores offers without the vendor class httpClient
}

const httpClient = "HTTPClient"

// loaders returns the kinds of firmware that get a file.
func (d DHCP) loaders() []loader {
	http := []loader{{"http-x64", []int{16}, LoaderX64, true}, {"http-arm64", []int{19}, LoaderARM64, true}}
	if d.TFTPRoot == "" {
		return http
	}
	return append([]loader{
		{"bios", []int{0}, "undionly.kpxe", false},
		{"efi", []int{7, 9}, LoaderX64, false},
		{"efi-arm64", []int{11}, LoaderARM64, false},
	}, http...)
}

// subnet holds the settings of one network.
type subnet struct {
	network      netip.Prefix
	ranges       []Range
	router, tftp netip.Addr // zero: none
	files        string
}

func (s subnet) mask() string { return net.IP(net.CIDRMask(s.network.Bits(), 32)).String() }

// script returns the URL that iPXE loads. iPXE fills in the MAC address of its interface.
func (s subnet) script() string { return "http://" + s.files + "/boot/ipxe?mac=${netX/mac}" }

// file returns the name or URL of a loader.
func (s subnet) file(l loader) string {
	if l.http {
		return "http://" + s.files + "/boot/" + l.file
	}
	return l.file
}

// subnets sorts the settings by network.
func (d DHCP) subnets() []subnet {
	var all []subnet
	for _, network := range d.Networks {
		s := subnet{network: network}
		for _, r := range d.Ranges {
			if network.Contains(r.First) {
				s.ranges = append(s.ranges, r)
			}
		}
		if i := slices.IndexFunc(d.Routers, network.Contains); i >= 0 {
			s.router = d.Routers[i]
		}
		if len(d.TFTP) > 0 {
			s.tftp = d.TFTP[max(0, slices.IndexFunc(d.TFTP, network.Contains))]
		}
		s.files = d.Files[max(0, slices.IndexFunc(d.Files, func(f string) bool { return network.Contains(hostAddr(f)) }))]
		all = append(all, s)
	}
	return all
}

// hostAddr returns the IP address in HOST:PORT, or zero if the host is a name.
func hostAddr(hostPort string) netip.Addr {
	a, _ := netip.ParseAddrPort(hostPort) // zero on an error
	return a.Addr()
}

// NeedsDNS reports whether machines could not find the boot files without dnsmasq's DNS server.
func (d DHCP) NeedsDNS() bool {
	return len(d.DNS) == 0 && slices.ContainsFunc(d.Files, func(f string) bool { return !hostAddr(f).IsValid() })
}

// Servers whose configuration DHCP.Config writes.
const (
	Dnsmasq = "dnsmasq"
	ISC     = "isc"
	Kea     = "kea"
	Kea3    = "kea3" // Kea 3.0 and newer
)

// Config returns the configuration for one of the servers, and warnings about settings that may be mistakes.
// Errors wrap ErrText.
func (d DHCP) Config(server string) (text []byte, warnings []string, err error) {
	if err := d.check(); err != nil {
		return nil, nil, err
	}
	switch server {
	case Dnsmasq:
		text = d.dnsmasq()
	case ISC:
		text = d.isc()
	case Kea, Kea3:
		text, err = d.kea(server)
		warnings = d.keaWarnings()
	default:
		err = unusable("unknown DHCP server %.40q; use dnsmasq, isc, kea or kea3", server)
	}
	return text, append(d.warnings(), warnings...), err
}

func unusable(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrText, fmt.Sprintf(format, args...))
}

// configText collects the lines of a configuration file.
type configText struct{ b []byte }

func (c *configText) line(format string, args ...any) {
	c.b = append(fmt.Appendf(c.b, format, args...), '\n')
}

func joined[T fmt.Stringer](values []T, sep string) string {
	var s []string
	for _, v := range values {
		s = append(s, v.String())
	}
	return strings.Join(s, sep)
}
