package boot

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// keaObject is a JSON object in Kea's configuration.
type keaObject = map[string]any

// kea returns JSON without comments, as Kea's own tools accept it.
func (d DHCP) kea() ([]byte, error) {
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
			class["name"], class["only-if-required"] = name, true
			classes, names = append(classes, class), append(names, name)
		}
		o["require-client-classes"] = names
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
	if d.sharesAddresses() {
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
	if d.TFTPRoot == "" {
		return o, nil
	}
	if !s.tftp.IsValid() {
		s.tftp = hostAddr(s.files)
	}
	if !s.tftp.IsValid() {
		return nil, unusable("Kea needs the IP address of the TFTP server; give --tftp ADDR")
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

// sharesAddresses reports whether two cards have the same fixed address.
func (d DHCP) sharesAddresses() bool {
	seen := make(map[netip.Addr]bool)
	for _, h := range d.Hosts {
		if h.Addr.IsValid() && seen[h.Addr] {
			return true
		}
		seen[h.Addr] = true
	}
	return false
}
