package boot

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"dominion/internal/input"
	"dominion/internal/lazyregexp"
	"dominion/internal/provision/mac"
)

// DHCP describes the settings of a site's DHCP server for network boot. IPv4 only.
type DHCP struct {
	Network   netip.Prefix // required
	First     netip.Addr   // start of the range for machines without a fixed address; required
	Last      netip.Addr   // required
	Files     string       // host:port that serves /boot/; required
	Interface string       // to listen on; empty: all
	Router    netip.Addr   // zero: none
	DNS       []netip.Addr
	Domain    string
	// TFTPRoot is a folder with undionly.kpxe and ipxe.efi (Debian: ipxe), for
	// firmware without iPXE. Empty: all machines have iPXE, as virtual ones do.
	TFTPRoot string
	TFTP     netip.Addr // the TFTP server; dnsmasq is its own, ISC defaults to its own host, Kea requires it
	Hosts    []Host
}

// Host is a known machine.
type Host struct {
	HWAddr string
	Name   string
	Addr   netip.Addr // zero: one from the range
}

// MaxHosts limits the input of ParseHosts, in bytes.
const MaxHosts = 16 << 20

// ParseHosts parses one machine a line: MAC-ADDRESS NAME [ADDRESS], with blanks or commas between them.
// # begins a comment. Errors wrap ErrText and name the line.
func ParseHosts(text []byte) ([]Host, error) {
	if len(text) > MaxHosts {
		return nil, fmt.Errorf("%w: more than %d bytes", ErrText, MaxHosts)
	}
	var hosts []Host
	n := 0
	for line := range strings.Lines(string(text)) {
		n++
		line, _, _ = strings.Cut(line, "#")
		words := input.List(line)
		if len(words) == 0 {
			continue
		}
		h, err := parseHost(words)
		if err != nil {
			return nil, fmt.Errorf("%w: line %d: %v", ErrText, n, err)
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

// parseHost reads the words of one line.
func parseHost(words []string) (h Host, err error) {
	if len(words) < 2 || len(words) > 3 {
		return h, errors.New("write a MAC address, a name and perhaps an IP address")
	}
	hw, err := mac.Parse(words[0])
	if err != nil {
		return h, err
	}
	h.HWAddr = hw.String()
	if h.Name, err = input.Name(words[1]); err != nil {
		return h, err
	}
	if len(words) == 3 {
		if h.Addr, err = netip.ParseAddr(words[2]); err != nil || !h.Addr.Is4() {
			return h, fmt.Errorf("%.80q is not an IPv4 address", words[2])
		}
	}
	return h, nil
}

// ParseNetwork reads an IPv4 network with a prefix length or a netmask. It refuses the address of a machine
// in the place of the network's.
func ParseNetwork(s string) (netip.Prefix, error) {
	text, size, _ := strings.Cut(strings.TrimSpace(s), "/")
	if mask, err := netip.ParseAddr(size); err == nil && mask.Is4() {
		if ones, bits := net.IPMask(mask.AsSlice()).Size(); bits != 0 {
			size = strconv.Itoa(ones)
		}
	}
	p, err := netip.ParsePrefix(text + "/" + size)
	switch {
	case err != nil || !p.Addr().Is4():
		return p, fmt.Errorf("%.80q is not an IPv4 network such as 192.0.2.0/24 or 192.0.2.0/255.255.255.0", s)
	case p != p.Masked():
		return p, fmt.Errorf("%.80q is the address of a machine; write %s", s, p.Masked())
	}
	return p, nil
}

// Servers whose configuration DHCP.Config writes.
const (
	Dnsmasq = "dnsmasq"
	ISC     = "isc"
	Kea     = "kea"
)

// Config returns the configuration for one of the servers. Errors wrap ErrText.
func (d DHCP) Config(server string) ([]byte, error) {
	if err := d.check(); err != nil {
		return nil, err
	}
	switch server {
	case Dnsmasq:
		return d.dnsmasq(), nil
	case ISC:
		return d.isc(), nil
	case Kea:
		if d.TFTPRoot != "" && !d.TFTP.IsValid() {
			return nil, fmt.Errorf("%w: Kea names no TFTP server by itself; give its address", ErrText)
		}
		return d.kea()
	}
	return nil, fmt.Errorf("%w: there is no configuration for %.40q, but for dnsmasq, isc and kea", ErrText, server)
}

func (d DHCP) check() error {
	if _, err := ParseNetwork(d.Network.String()); err != nil {
		return fmt.Errorf("%w: %v", ErrText, err)
	}
	if !d.Network.Contains(d.First) || !d.Network.Contains(d.Last) || d.Last.Less(d.First) {
		return fmt.Errorf("%w: %s-%s is no range of %s", ErrText, d.First, d.Last, d.Network)
	}
	if err := checkAddress("address of the files", d.Files); err != nil {
		return err
	}
	if d.Interface != "" && !word(d.Interface, ".-_") || d.Domain != "" && !word(d.Domain, ".-") || d.TFTPRoot != "" && !word(d.TFTPRoot, "/.-_") {
		return fmt.Errorf("%w: interface %q, domain %q or folder %q", ErrText, d.Interface, d.Domain, d.TFTPRoot)
	}
	for _, a := range append([]netip.Addr{d.Router, d.TFTP}, d.DNS...) {
		if a.IsValid() && !a.Is4() {
			return fmt.Errorf("%w: %s is no IPv4 address", ErrText, a)
		}
	}
	names, macs, addrs := map[string]bool{}, map[string]bool{}, map[netip.Addr]bool{}
	for _, h := range d.Hosts {
		hw, err := mac.Parse(h.HWAddr)
		if err != nil || !word(h.Name, ".-") {
			return fmt.Errorf("%w: machine %.80q %.80q", ErrText, h.HWAddr, h.Name)
		}
		if h.Addr.IsValid() && !d.Network.Contains(h.Addr) {
			return fmt.Errorf("%w: the address %s of %s is not in %s", ErrText, h.Addr, h.Name, d.Network)
		}
		if names[h.Name] || macs[hw.String()] || h.Addr.IsValid() && addrs[h.Addr] {
			return fmt.Errorf("%w: machine %s %s is there twice, or its address", ErrText, h.HWAddr, h.Name)
		}
		names[h.Name], macs[hw.String()], addrs[h.Addr] = true, true, true
	}
	return nil
}

// mac returns the MAC address in lower case with colons.
func (h Host) mac() string {
	hw, _ := mac.Parse(h.HWAddr) // checked
	return hw.String()
}

func (d DHCP) mask() string {
	return net.IP(net.CIDRMask(d.Network.Bits(), 32)).String()
}

// script returns the URL that iPXE loads. iPXE fills in the MAC address of its interface.
func (d DHCP) script() string { return "http://" + d.Files + "/boot/ipxe?mac=${netX/mac}" }

func joined(addrs []netip.Addr, sep string) string {
	var s []string
	for _, a := range addrs {
		s = append(s, a.String())
	}
	return strings.Join(s, sep)
}

func (d DHCP) dnsmasq() []byte {
	var s strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&s, format+"\n", args...) }
	line("# dnsmasq: machines that boot from Dominion")
	if d.Interface != "" {
		line("interface=%s\nbind-interfaces", d.Interface)
	}
	line("dhcp-range=%s,%s,%s,1h", d.First, d.Last, d.mask())
	line("dhcp-authoritative")
	if d.Router.IsValid() {
		line("dhcp-option=option:router,%s", d.Router)
	} else {
		line("dhcp-option=option:router")
	}
	if len(d.DNS) > 0 {
		line("dhcp-option=option:dns-server,%s", joined(d.DNS, ","))
	}
	if d.Domain != "" {
		line("domain=%s", d.Domain)
	}
	line("# iPXE says so in its request; everything else gets iPXE first.")
	line("dhcp-match=set:ipxe,175")
	line("dhcp-boot=tag:ipxe,%s", d.script())
	if d.TFTPRoot != "" {
		line("enable-tftp\ntftp-root=%s", d.TFTPRoot)
		line("dhcp-match=set:efi,option:client-arch,7\ndhcp-match=set:efi,option:client-arch,9")
		line("dhcp-boot=tag:!ipxe,tag:!efi,undionly.kpxe\ndhcp-boot=tag:!ipxe,tag:efi,ipxe.efi")
	}
	for _, h := range d.Hosts {
		fields := h.mac()
		if h.Addr.IsValid() {
			fields += "," + h.Addr.String()
		}
		if !dnsmasqSpecial().MatchString(h.Name) {
			line("dhcp-host=%s,%s", fields, h.Name)
			continue
		}
		tag := "name-" + strings.ReplaceAll(h.mac(), ":", "")
		line("# dhcp-host would not read %s as a name, so it goes in option 12 (host name). DNS does not have it.", h.Name)
		line("dhcp-host=%s,set:%s\ndhcp-option-force=tag:%s,12,%q", fields, tag, tag, h.Name)
	}
	return []byte(s.String())
}

// dnsmasqSpecial matches the names that dhcp-host reads as a lease time, a keyword or an IPv4 address. Its
// other special words have a colon or a bracket, which no name has.
var dnsmasqSpecial = lazyregexp.New(`^(?i:[0-9]+[smhdw]?|infinite|ignore|[0-9]+(\.[0-9]+){3})$`)

func (d DHCP) isc() []byte {
	var s strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&s, format+"\n", args...) }
	line("# ISC dhcpd: machines that boot from Dominion")
	line("authoritative;\noption client-arch code 93 = unsigned integer 16;")
	line("subnet %s netmask %s {\n  range %s %s;", d.Network.Addr(), d.mask(), d.First, d.Last)
	if d.Router.IsValid() {
		line("  option routers %s;", d.Router)
	}
	if len(d.DNS) > 0 {
		line("  option domain-name-servers %s;", joined(d.DNS, ", "))
	}
	if d.Domain != "" {
		line("  option domain-name %q;", d.Domain)
	}
	line("  if exists user-class and option user-class = \"iPXE\" {\n    filename %q;", d.script())
	if d.TFTPRoot != "" {
		line("  } elsif option client-arch = 7 or option client-arch = 9 {\n    filename \"ipxe.efi\";\n  } else {\n    filename \"undionly.kpxe\";")
	}
	line("  }")
	if d.TFTPRoot != "" && d.TFTP.IsValid() {
		line("  next-server %s;", d.TFTP)
	}
	line("}")
	for _, h := range d.Hosts {
		fixed := ""
		if h.Addr.IsValid() {
			fixed = " fixed-address " + h.Addr.String() + ";"
		}
		line("host %s { hardware ethernet %s;%s option host-name %q; }", h.Name, h.mac(), fixed, h.Name)
	}
	return []byte(s.String())
}

// kea returns JSON without comments, as Kea's own tools accept it.
func (d DHCP) kea() ([]byte, error) {
	type object = map[string]any
	options := []object{}
	option := func(name, data string) { options = append(options, object{"name": name, "data": data}) }
	if d.Router.IsValid() {
		option("routers", d.Router.String())
	}
	if len(d.DNS) > 0 {
		option("domain-name-servers", joined(d.DNS, ", "))
	}
	if d.Domain != "" {
		option("domain-name", d.Domain)
	}
	classes := []object{{"name": "ipxe", "test": "substring(option[77].hex,0,4) == 'iPXE'", "boot-file-name": d.script()}}
	if d.TFTPRoot != "" {
		efi := object{"name": "efi", "test": "not member('ipxe') and (option[93].hex == 0x0007 or option[93].hex == 0x0009)", "boot-file-name": "ipxe.efi"}
		bios := object{"name": "bios", "test": "not member('ipxe') and not member('efi')", "boot-file-name": "undionly.kpxe"}
		if d.TFTP.IsValid() {
			efi["next-server"], bios["next-server"] = d.TFTP.String(), d.TFTP.String()
		}
		classes = append(classes, efi, bios)
	}
	hosts := []object{}
	for _, h := range d.Hosts {
		r := object{"hw-address": h.mac(), "hostname": h.Name}
		if h.Addr.IsValid() {
			r["ip-address"] = h.Addr.String()
		}
		hosts = append(hosts, r)
	}
	interfaces := []string{"*"}
	if d.Interface != "" {
		interfaces = []string{d.Interface}
	}
	b, err := json.MarshalIndent(object{"Dhcp4": object{
		"interfaces-config": object{"interfaces": interfaces},
		"valid-lifetime":    3600,
		"client-classes":    classes,
		"subnet4": []object{{
			"id": 1, "subnet": d.Network.String(), "option-data": options, "reservations": hosts,
			"pools": []object{{"pool": d.First.String() + " - " + d.Last.String()}},
		}},
	}}, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("write the configuration: %w", err)
	}
	return append(b, '\n'), nil
}
