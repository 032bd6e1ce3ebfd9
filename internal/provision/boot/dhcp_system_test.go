//go:build system

package boot

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
)

// eachServer runs a test with dnsmasq, ISC dhcpd and Kea, each in a new lab.
func eachServer(t *testing.T, test func(t *testing.T, l *dhcpLab, server string)) {
	for _, s := range [][2]string{{Dnsmasq, "dnsmasq"}, {ISC, "dhcpd"}, {Kea, "kea-dhcp4"}} {
		t.Run(s[0], func(t *testing.T) {
			needPrograms(t, s[1], "dhcrelay")
			test(t, newDHCPLab(t), s[0])
		})
	}
}

// firmwareOptions returns the options that PXE firmware sends: vendor class, architecture and interface.
func firmwareOptions(vendor string, architecture byte) []byte {
	class := fmt.Sprintf("%s:Arch:%05d:UNDI:003016", vendor, architecture)
	return slices.Concat([]byte{60, byte(len(class))}, []byte(class), []byte{93, 2, 0, architecture, 94, 3, 1, 3, 16})
}

// ipxeOptions returns the options that iPXE sends.
func ipxeOptions(architecture byte) []byte {
	return append(firmwareOptions("PXEClient", architecture), 77, 4, 'i', 'P', 'X', 'E', 175, 3, 19, 1, 1)
}

const scriptURL = "/boot/ipxe?mac=${netX/mac}"

// Each kind of firmware gets a file that it can run, or none, on the server's link and through a relay.
// With -v the test prints every reply.
func TestFleetDHCPFirmware(t *testing.T) {
	const files = "http://192.0.2.1:51237"
	clients := []struct {
		name    string
		options []byte
		file    string
	}{
		{"BIOS (0)", firmwareOptions("PXEClient", 0), "undionly.kpxe"},
		{"UEFI x64 (7)", firmwareOptions("PXEClient", 7), "ipxe.efi"},
		{"UEFI x64 (9)", firmwareOptions("PXEClient", 9), "ipxe.efi"},
		{"UEFI ARM64 (11)", firmwareOptions("PXEClient", 11), "ipxe-arm64.efi"},
		{"UEFI HTTP x64 (16)", firmwareOptions(httpClient, 16), files + "/boot/ipxe.efi"},
		{"UEFI HTTP ARM64 (19)", firmwareOptions(httpClient, 19), files + "/boot/ipxe-arm64.efi"},
		{"iPXE on BIOS", ipxeOptions(0), files + scriptURL},
		{"iPXE on x64", ipxeOptions(7), files + scriptURL},
		{"iPXE on ARM64", ipxeOptions(11), files + scriptURL},
		{"UEFI x86 (6)", firmwareOptions("PXEClient", 6), ""},
		{"UEFI RISC-V (27)", firmwareOptions("PXEClient", 27), ""},
		{"UEFI HTTP x86 (15)", firmwareOptions(httpClient, 15), ""},
		{"operating system", nil, ""},
	}
	var text bytes.Buffer
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SERVER\tPATH\tCLIENT\tADDRESS\tROUTER\tNEXT SERVER\tOPTION 60\tFILE")
	eachServer(t, func(t *testing.T, l *dhcpLab, server string) {
		d := site()
		l.serve(server, d)
		for i, k := range []link{l.near(), l.relayed()} {
			s, path := d.subnets()[i], []string{"direct", "relayed"}[i]
			for j, c := range clients {
				r := k.lease(card(fmt.Sprintf("52:54:00:00:%02x:%02x", i, j), "", ""), c.options...)
				router, _ := netip.AddrFromSlice(r.options[3])
				class := strings.TrimRight(string(r.options[60]), "\x00")
				fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", server, path, c.name, r.addr, router, r.next, cmp.Or(class, "-"), cmp.Or(r.file, "-"))
				byHTTP, byTFTP := strings.HasPrefix(c.file, files) && !strings.HasSuffix(c.file, scriptURL), c.file != "" && !strings.HasPrefix(c.file, files)
				if r.file != c.file || byHTTP != (class == httpClient) || byTFTP && r.next.String() != "192.0.2.1" ||
					!s.ranges[0].contains(r.addr) || router != s.router || net.IP(r.options[1]).String() != s.mask() || len(r.options[6]) != 8 {
					t.Errorf("%s, %s: got %+v; want the file %q in %s", path, c.name, r, c.file, s.network)
				}
			}
		}
	})
	table.Flush()
	t.Logf("\n%s", &text)
}

// Each card of a machine gets the machine's name and address, whatever the name looks like.
func TestFleetDHCPHosts(t *testing.T) {
	d := site()
	d.Hosts = nil
	for i, name := range []string{
		"web1", "1001", "0", "007", "45s", "45m", "12h", "2d", "1w", "infinite", "ignore", "192.0.2.50", "10.0.0.1", "s", "5x", "1h30m",
		"id", "set", "tag", "net", "known", "static", "aa-bb-cc-dd-ee-ff", "1-2", "host", "group", "if", "0x10", "unnamed", "",
		"web2.example.org", "web3.elsewhere.org", "1.2", "3com",
	} {
		addr := ""
		if i%2 == 1 {
			addr = fmt.Sprintf("192.0.2.%d", 10+i)
		}
		d.Hosts = append(d.Hosts, card(fmt.Sprintf("52:54:00:00:00:%02x", i), name, addr))
	}
	near := append(d.Hosts,
		card("52:54:00:00:01:01", "two", ""), card("52:54:00:00:01:02", "two", ""), card("52:54:00:00:01:03", "1001", "192.0.2.11"),
		card("52:54:00:00:02:01", "bonded", "192.0.2.5"), card("52:54:00:00:02:02", "bonded", "192.0.2.5"), card("52:54:00:00:03:01", "both", "192.0.2.6"))
	far := []Host{
		card("52:54:00:00:03:02", "both", "198.51.100.6"), card("52:54:00:00:04:01", "anywhere", ""),
		card("0x0002c903000c7811", "bonded", "198.51.100.5"), card("0x0002c903000c7812", "two", ""),
	}
	d.Hosts = slices.Concat(near, far)
	eachServer(t, func(t *testing.T, l *dhcpLab, server string) {
		l.serve(server, d)
		for i, k := range []link{l.near(), l.gateway()} {
			for _, h := range [][]Host{near, far}[i] {
				r := k.ask(h, []byte{53, 1, 1})
				if string(r.options[12]) != h.Name || binary.BigEndian.Uint32(r.options[51]) < 3600 ||
					h.Addr.IsValid() && r.addr != h.Addr || !h.Addr.IsValid() && !d.subnets()[i].ranges[0].contains(r.addr) {
					t.Errorf("%+v is offered the name %q, the address %s and the lease %x", h, r.options[12], r.addr, r.options[51])
				}
			}
		}
	})
}

// A card keeps its fixed address when firmware, iPXE and the system each bring another client id. InfiniBand ports
// have only that id, and must not take each other's leases.
func TestFleetDHCPFixedAddressOutlastsClientID(t *testing.T) {
	d := site()
	ports := []Host{
		card("0x0002c903000c7811", "n0001", "198.51.100.5"), card("0x0002c903000c7812", "n0002", "198.51.100.6"),
		card("0x0002c903000c7813", "n0003", ""), card("0x0002c903000c7814", "n0004", ""),
	}
	d.Hosts = append(d.Hosts, ports...)
	eachServer(t, func(t *testing.T, l *dhcpLab, server string) {
		l.serve(server, d)
		h, near, gateway := d.Hosts[0], l.near(), l.gateway()
		duid := []byte{61, 15, 0xff, 1, 2, 3, 4, 0, 2, 0, 0, 0xab, 0x11, 5, 6, 7, 8}
		for _, id := range [][]byte{nil, append([]byte{61, 7, 1}, h.MAC...), duid, nil} {
			if r := near.lease(h, id...); r.addr != h.Addr {
				t.Errorf("with the client id %x the card gets %s; want %s", id, r.addr, h.Addr)
			}
		}
		owners := map[netip.Addr]string{}
		for _, p := range slices.Concat(ports, ports) {
			r := gateway.lease(p)
			owners[r.addr] = cmp.Or(owners[r.addr], p.Name)
			if owners[r.addr] != p.Name || p.Addr.IsValid() && r.addr != p.Addr {
				t.Errorf("the port %+v gets %s, which %s had first", p, r.addr, owners[r.addr])
			}
		}
		if len(owners) != len(ports) {
			t.Errorf("%d ports have the leases %v", len(ports), owners)
		}
	})
}

// A network uses the file server and the TFTP server that are in it. One without a range serves fixed addresses.
func TestFleetDHCPOwnServers(t *testing.T) {
	d := site()
	d.Files, d.TFTP = []string{"192.0.2.1:51237", "198.51.100.2:51237"}, addrs("192.0.2.9", "198.51.100.9")
	d.Ranges, d.Routers, d.Interfaces = d.Ranges[:1], nil, nil
	eachServer(t, func(t *testing.T, l *dhcpLab, server string) {
		l.serve(server, d)
		for i, k := range []link{l.near(), l.gateway()} {
			h, files := d.Hosts[i], "http://"+d.Files[i]
			bios, http, ipxe := k.lease(h, firmwareOptions("PXEClient", 0)...), k.lease(h, firmwareOptions(httpClient, 16)...), k.lease(h, ipxeOptions(7)...)
			if bios.next != d.TFTP[i] || bios.file != "undionly.kpxe" || bios.options[3] != nil || !d.Networks[i].Contains(bios.addr) ||
				http.file != files+"/boot/ipxe.efi" || !bytes.HasPrefix(http.options[60], []byte(httpClient)) || ipxe.file != files+scriptURL {
				t.Errorf("in %s: BIOS gets %+v, HTTP boot %+v, iPXE %+v", d.Networks[i], bios, http, ipxe)
			}
		}
	})
}

// With the fewest settings, iPXE gets the script, and PXE firmware gets no file.
func TestFleetDHCPPlain(t *testing.T) {
	full := site()
	d := DHCP{Networks: full.Networks[:1], Ranges: full.Ranges[1:], Files: full.Files, Hosts: full.Hosts}
	eachServer(t, func(t *testing.T, l *dhcpLab, server string) {
		l.serve(server, d)
		k := l.near()
		bios, ipxe := k.lease(d.Hosts[0], firmwareOptions("PXEClient", 0)...), k.lease(d.Hosts[1], ipxeOptions(0)...)
		if bios.file != "" || bios.addr != d.Hosts[0].Addr || ipxe.file != "http://192.0.2.1:51237"+scriptURL || string(ipxe.options[12]) != "n0002" {
			t.Errorf("BIOS gets %+v, iPXE %+v", bios, ipxe)
		}
	})
}

// dnsmasq serves DHCP beside a resolver. The test holds port 53 on the addresses that each resolver takes.
func TestFleetDHCPBesideResolver(t *testing.T) {
	needPrograms(t, "dnsmasq")
	for name, c := range map[string]struct {
		addresses []string
		serveDNS  bool
	}{
		"systemd-resolved":          {[]string{"127.0.0.53", "127.0.0.54"}, false},
		"systemd-resolved, and DNS": {[]string{"127.0.0.53", "127.0.0.54"}, true},
		"unbound":                   {[]string{"127.0.0.1"}, false},
		"bind9":                     {[]string{"127.0.0.1", "192.0.2.1"}, false},
		"all addresses":             {[]string{"0.0.0.0"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			l, d := newDHCPLab(t), site()
			for _, a := range c.addresses {
				l.server.do(func() error {
					tcp, err := net.Listen("tcp4", a+":53")
					if err == nil {
						t.Cleanup(func() { tcp.Close() })
					}
					return err
				})
				l.listen(l.server, "", a+":53")
			}
			d.Interfaces, d.ServeDNS = nil, c.serveDNS
			l.serve(Dnsmasq, d)
			if r := l.near().lease(d.Hosts[0]); r.addr != d.Hosts[0].Addr {
				t.Errorf("got %+v; want %s", r, d.Hosts[0].Addr)
			}
			l.server.do(func() error {
				if got := DnsmasqServesDNS(); got != c.serveDNS {
					return fmt.Errorf("DnsmasqServesDNS() = %t; want %t", got, c.serveDNS)
				}
				return nil
			})
		})
	}
}
