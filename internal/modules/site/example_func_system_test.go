//go:build system

package site

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func inFuncIptables(t *testing.T) {
	s := edited(t, []string{"/etc/dominion/iptables.nft", filepath.Join(t.TempDir(), "rules.nft")}, "iptables")
	givesFunc(t, s, [][3]string{
		{"iptables.drop_from", `["192.0.2.7"]`, `0`},
		{"iptables.port.reject_from", `["22", "0.0.0.0"]`, `0`},
		{"iptables.port.accept_to", `[53, "192.0.2.0/24", "udp", "src"]`, `0`},
		{"iptables.port.accept_to", `[53, "192.0.2.0/24", "udp", "up"]`, `['REMOTE_ERROR', …direction…]`},
		{
			"iptables.inventory", `[]`,
			`'…"drop from 192.0.2.7/32"…"reject from any tcp dst 22"…"accept to 192.0.2.0/24 udp src 53"…'`,
		},
		{"iptables.policy", `[]`, `'ACCEPT'`},
		{"iptables.policy", `["FORWARD", "DROP"]`, `0`},
		{"iptables.policy", `["FORWARD"]`, `'DROP'`},
		{"iptables.zero", `["OUTPUT"]`, `0`},
		{"iptables.flush", `[]`, `0`},
		{"iptables.save", `[]`, `True`},
		{"iptables.panic", `[]`, `0`},
		{"iptables.list", `[]`, `{'panic': True, 'policies': {'forward': 'drop', …}, ` +
			`'rules': [{'bytes': 0, 'packets': 0, 'rule': 'accept to 192.0.2.0/24 udp src 53', 'verdict': 'accept'}]}`},
	}...)
}

func inFuncBridge(t *testing.T) {
	s := examples(t, "bridge")
	for i, name := range []string{"eth0", "eth1", "eth2", "vif1.0"} {
		ip(t, fmt.Sprintf("link add %s type veth peer name peer%d", name, i))
	}
	ip(t, "link add virbr0 type bridge")
	ip(t, "addr add 192.0.2.1/24 dev eth2")
	givesFunc(t, s, [][3]string{
		{"bridge.add_bridge", `["br0"]`, `0`},
		{"bridge.add_promisc_bridge", `["br1"]`, `0`},
		{"bridge.add_interface", `["br0", "vif1.0"]`, `0`},
		{"bridge.add_interface", `["br1", "eth0"]`, `0`},
		{"bridge.add_interface", `["br0", "eth9"]`, `1`},
		{"bridge.delete_bridge", `["virbr0"]`, `-1`},
		{"bridge.updown_bridge", `["br0", 0]`, `0`},
		{"bridge.list", `["False"]`, `{'br0': [], 'br1': ['eth0']}`},
		{"bridge.add_interface", `["br0", "eth2"]`, `['REMOTE_ERROR', …eth2 has 192.0.2.1/24…]`},
		{"bridge.make_it_so", `[{"br0": ["eth2"]}]`, `['REMOTE_ERROR', …eth2 has 192.0.2.1/24…]`},
		{"bridge.make_it_so", `[{"-all": []}]`, `['REMOTE_ERROR', …is not the name of an interface…]`},
		{"bridge.make_it_so", `["br0"]`, `['REMOTE_ERROR', …give a dictionary…]`},
		{"bridge.list", `[]`, `{'br0': ['vif1.0'], 'br1': ['eth0']}`},
		{"bridge.make_it_so", `[{"br0": ["eth0"], "br2": ["eth1"]}]`, `{'br0': ['eth0', 'vif1.0'], 'br2': ['eth1']}`},
		{"bridge.delete_all_interfaces", `["br0"]`, `0`},
		{"bridge.list", `[]`, `{'br0': [], 'br2': ['eth1']}`},
	}...)
	ip(t, "link show virbr0")
}

// Not every kernel has tagged networks, so ip only shows two of them here, and notes what it is told.
func inFuncVlan(t *testing.T) {
	program := filepath.Join(t.TempDir(), "ip")
	must(t, os.WriteFile(program, []byte(`#!/bin/sh
[ "$1" = -json ] || { echo "$*" >>"$0.log"; exit; }
vlan() {
	echo '{"ifname": "'$1.$2'", "link": "'$1'", "flags": ["UP"], "addr_info": [],'
	echo '"linkinfo": {"info_kind": "vlan", "info_data": {"protocol": "802.1Q", "id": '$2'}}}'
}
echo '[{"ifname": "eth0"}, {"ifname": "eth1"},' $(vlan eth0 7), $(vlan eth1 8) ']'
`), 0o700))
	s := edited(t, []string{`["ip", *words]`, fmt.Sprintf("[%q, *words]", program)}, "vlan")
	givesFunc(t, s, [][3]string{
		{"vlan.list", `[]`, `{'eth0': ['7'], 'eth1': ['8']}`},
		{"vlan.down", `["eth0", "7"]`, `0`},
		{"vlan.add", `["eth9", 7]`, `1`},
		{"vlan.make_it_so", `[{"eth0": ["x"]}]`, `['REMOTE_ERROR', …]`},
		{"vlan.make_it_so", `[{"eth9": [1]}]`, `['REMOTE_ERROR', …there is no interface eth9…]`},
		{"vlan.make_it_so", `[{"eth0": ["7", 9]}]`, `{'eth0': …}`},
	}...)
	told, err := os.ReadFile(program + ".log")
	const want = "link set dev eth0.7 down\nlink add link eth0 name eth0.9 type vlan id 9\nlink set dev eth0.9 up\n" +
		"link delete dev eth1.8 type vlan\n"
	if err != nil || string(told) != want {
		t.Errorf("ip was told %q, %v; want %q", told, err, want)
	}
}
