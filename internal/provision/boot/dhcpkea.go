package boot

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"dominion/target"
)

// keaObject is a JSON object in Kea's configuration.
type keaObject = map[string]any

// kea returns JSON without comments, as Kea's own tools accept it. server is Kea or Kea3.
func (d DHCP) kea(server string) ([]byte, error) {
	onlyListed, listed := "only-if-required", "require-client-classes"
	if server == Kea3 { // Kea 2.7.4 has renamed both, and older versions refuse the new names.
		onlyListed, listed = "only-in-additional-list", "evaluate-additional-classes"
	}
	all := d.subnets()
	// Classes hold the URLs. If these differ, each network gets classes that only it evaluates.
	private := slices.ContainsFunc(all, func(s subnet) bool { return s.files != all[0].files })
	var subnets, classes []keaObject
	for i, s := range all {
		o, err := d.keaSubnet(s)
		if err != nil {
			return nil, err
		}
		o["id"] = i + 1
		subnets = append(subnets, o)
		if !private {
			classes = d.keaClasses(s)
			continue
		}
		var names []string
		for _, class := range d.keaClasses(s) {
			name := fmt.Sprintf("%s-%d", class["name"], i+1)
			class["name"], class[onlyListed] = name, true
			classes, names = append(classes, class), append(names, name)
		}
		o[listed] = names
	}
	top := keaObject{
		"interfaces-config": keaObject{"interfaces": d.Interfaces},
		"valid-lifetime":    3600,
		"client-classes":    classes,
		"subnet4":           subnets,
	}
	if len(d.Interfaces) == 0 {
		top["interfaces-config"] = keaObject{"interfaces": []string{"*"}}
	}
	if len(all) > 1 { // a machine without a fixed address may be in any network
		top["reservations-global"], top["reservations-in-subnet"] = true, true
		top["reservations"] = d.keaReservations(func(a netip.Addr) bool { return !a.IsValid() })
	}
	if len(d.sharingAddresses()) > 0 {
		top["ip-reservations-unique"] = false
	}
	b, err := json.MarshalIndent(keaObject{"Dhcp4": top}, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("write the configuration: %w", err)
	}
	return append(b, '\n'), nil
}

func (d DHCP) keaSubnet(s subnet) (keaObject, error) {
	options, pools := []keaObject{}, []keaObject{}
	option := func(name, data string) { options = append(options, keaObject{"name": name, "data": data}) }
	if s.router.IsValid() {
		option("routers", s.router.String())
	}
	if len(d.DNS) > 0 {
		option("domain-name-servers", joined(d.DNS, ", "))
	}
	if d.Domain != "" {
		option("domain-name", d.Domain)
	}
	for _, r := range s.ranges {
		pools = append(pools, keaObject{"pool": r.First.String() + " - " + r.Last.String()})
	}
	o := keaObject{"subnet": s.network.String(), "option-data": options, "pools": pools}
	o["reservations"] = d.keaReservations(func(a netip.Addr) bool {
		return s.network.Contains(a) || len(d.Networks) == 1
	})
	// Firmware, iPXE and the system send different client ids, and Kea would keep the fixed address for the first.
	// InfiniBand ports have nothing but that id: without it, they get each other's leases.
	if ethernet, infiniBand := d.fixedKinds(s); ethernet && !infiniBand {
		o["match-client-id"] = false
	}
	if d.TFTPRoot == "" {
		return o, nil
	}
	if !s.tftp.IsValid() {
		s.tftp = hostAddr(s.files)
	}
	if !s.tftp.IsValid() {
		return nil, unusable("Kea needs the IP address of the TFTP server; specify --tftp ADDR")
	}
	o["next-server"] = s.tftp.String()
	return o, nil
}

func (d DHCP) keaClasses(s subnet) []keaObject {
	const isIPXE = "substring(option[77].hex,0,4) == 'iPXE'"
	classes := []keaObject{{"name": "ipxe", "test": isIPXE, "boot-file-name": s.script()}}
	for _, l := range d.loaders() {
		var tests []string
		for _, a := range l.architectures {
			tests = append(tests, fmt.Sprintf("option[93].hex == 0x%04x", a))
		}
		class := keaObject{
			"name": l.tag, "test": "not (" + isIPXE + ") and (" + strings.Join(tests, " or ") + ")", "boot-file-name": s.file(l),
		}
		if l.http {
			class["option-data"] = []keaObject{{"name": "vendor-class-identifier", "data": httpClient, "always-send": true}}
		}
		classes = append(classes, class)
	}
	return classes
}

// keaReservations returns the cards whose fixed address is wanted. The address is zero for a card without one.
func (d DHCP) keaReservations(wanted func(netip.Addr) bool) []keaObject {
	all := []keaObject{}
	for _, h := range d.Hosts {
		if !wanted(h.Addr) || h.Name == "" && !h.Addr.IsValid() {
			continue
		}
		r := keaObject{"hw-address": h.MAC.String()}
		if h.clientID() != "" {
			r = keaObject{"client-id": h.clientID()}
		}
		if h.Name != "" {
			r["hostname"] = h.Name
		}
		if h.Addr.IsValid() {
			r["ip-address"] = h.Addr.String()
		}
		all = append(all, r)
	}
	return all
}

// fixedKinds reports which kinds of cards have a fixed address in a network.
func (d DHCP) fixedKinds(s subnet) (ethernet, infiniBand bool) {
	for _, h := range d.Hosts {
		if s.network.Contains(h.Addr) {
			ethernet, infiniBand = ethernet || h.clientID() == "", infiniBand || h.clientID() != ""
		}
	}
	return ethernet, infiniBand
}

// keaWarnings names the fixed addresses that Kea may withhold, since no setting prevents that.
func (d DHCP) keaWarnings() (all []string) {
	for _, s := range d.subnets() {
		if ethernet, infiniBand := d.fixedKinds(s); ethernet && infiniBand {
			all = append(all, fmt.Sprintf("%s has Ethernet and InfiniBand, so under Kea a node loses its fixed address "+
				"when its client id changes; give InfiniBand a network of its own", s.network))
		}
	}
	if names := d.sharingAddresses(); len(names) > 0 {
		all = append(all, fmt.Sprintf("the network cards of %.200s share an address, and Kea assigns it to a second "+
			"card only after the first card's lease has expired; use the same card for booting and running, or use "+
			"dnsmasq or isc", target.Fold(names)))
	}
	return all
}

// sharingAddresses returns the machines in which two cards have the same fixed address.
func (d DHCP) sharingAddresses() (names []string) {
	seen := make(map[netip.Addr]bool)
	for _, h := range d.Hosts {
		if h.Addr.IsValid() && seen[h.Addr] {
			names = append(names, cmp.Or(h.Name, h.Addr.String()))
		}
		seen[h.Addr] = true
	}
	return names
}
