package boot

import (
	"cmp"
	"fmt"
	"strings"
)

func (d DHCP) isc() []byte {
	var c configText
	c.line("# ISC dhcpd: machines that boot from Dominion")
	if len(d.Interfaces) > 0 {
		c.line("# Name the interfaces on dhcpd's command line: %s", strings.Join(d.Interfaces, " "))
	}
	c.line("authoritative;\noption client-arch code 93 = unsigned integer 16;")
	for _, s := range d.subnets() {
		d.iscSubnet(&c, s)
	}
	cards := make(map[string]int)
	for _, h := range d.Hosts {
		label := cmp.Or(h.Name, "unnamed")
		if cards[label]++; cards[label] > 1 { // each declaration needs its own label, and no name has an underscore
			label += fmt.Sprintf("_%d", cards[label])
		}
		body := "hardware ethernet " + h.MAC.String() + ";"
		if h.clientID() != "" {
			body = "option dhcp-client-identifier " + h.clientID() + ";"
		}
		if h.Addr.IsValid() {
			body += " fixed-address " + h.Addr.String() + ";"
		}
		if h.Name != "" {
			body += fmt.Sprintf(" option host-name %q;", h.Name)
		}
		c.line("host %s { %s }", label, body)
	}
	return c.b
}

func (d DHCP) iscSubnet(c *configText, s subnet) {
	c.line("subnet %s netmask %s {", s.network.Addr(), s.mask())
	for _, r := range s.ranges {
		c.line("  range %s %s;", r.First, r.Last)
	}
	if len(s.ranges) == 0 {
		c.line("  not authoritative;") // another server may have the range
	}
	if s.router.IsValid() {
		c.line("  option routers %s;", s.router)
	}
	if len(d.DNS) > 0 {
		c.line("  option domain-name-servers %s;", joined(d.DNS, ", "))
	}
	if d.Domain != "" {
		c.line("  option domain-name %q;", d.Domain)
	}
	switch {
	case d.TFTPRoot == "":
	case s.tftp.IsValid():
		c.line("  next-server %s;", s.tftp)
	default: // dhcpd's own address; without this it sends 0.0.0.0
		c.line("  next-server = config-option dhcp-server-identifier;")
	}
	c.line("  if exists user-class and option user-class = \"iPXE\" {\n    filename %q;", s.script())
	for _, l := range d.loaders() {
		var tests []string
		for _, a := range l.architectures { // dhcpd compares bytes, and a plain number would have four
			tests = append(tests, fmt.Sprintf("option client-arch = %02x:%02x", a>>8, a&0xff))
		}
		c.line("  } elsif %s {\n    filename %q;", strings.Join(tests, " or "), s.file(l))
		if l.http {
			c.line("    option vendor-class-identifier %q;", httpClient)
		}
	}
	c.line("  }\n}")
}
