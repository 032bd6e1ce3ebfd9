//go:build system

package site

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
)

func inBridge(t *testing.T) {
	s := examples(t, "bridge")
	// Both ends of one pair in a bridge would be a loop, whose broadcasts stall the whole machine.
	for _, n := range []string{"0", "1", "2", "3"} {
		ip(t, "link add eth"+n+" type veth peer name peer"+n)
	}
	ip(t, "link add virbr0 type bridge")
	ip(t, "addr add 192.0.2.1/24 dev eth3")
	changes(t, s, "bridge.add_bridge", `{"bridge":"br0"}`)
	changes(t, s, "bridge.add_interface", `{"bridge":"br0","interface":"eth0"}`)
	changes(t, s, "bridge.add_interface", `{"bridge":"br0","interface":"eth1"}`)
	answers(t, s, "bridge.list", `{}`, `{"bridges":[{"addresses":[],"interfaces":["eth0","eth1"],"left_alone":false,"name":"br0","up":true},`+
		`{"addresses":[],"interfaces":[],"left_alone":true,"name":"virbr0","up":false}]}`)
	if out := ip(t, "-br link show master br0"); !strings.Contains(out, "eth0@peer0 ") || !strings.Contains(out, "eth1@peer1 ") {
		t.Errorf("ip says %s", out)
	}
	changes(t, s, "bridge.delete_interface", `{"bridge":"br0","interface":"eth0"}`)
	out := changes(t, s, "bridge.make_it_so", `{"bridge":"br0","interfaces":["eth0","eth2"]}`)
	if b, _ := json.Marshal(out["done"]); string(b) != `["link set dev eth1 nomaster","link set dev eth0 master br0","link set dev eth2 master br0","link set dev eth2 up"]` {
		t.Errorf("make_it_so did %s", b)
	}
	changes(t, s, "bridge.make_it_so", `{"bridge":"br1"}`)

	// Nobody cuts the machine off by accident.
	refuses(t, s, "bridge.add_interface", `{"bridge":"br0","interface":"eth3"}`, "eth3 has 192.0.2.1/24, which would not work any more: force=true")
	changes(t, s, "bridge.add_interface", `{"bridge":"br0","interface":"eth3","force":true}`)
	ip(t, "addr add 2001:db8::1/64 dev br0 nodad")
	refuses(t, s, "bridge.down_bridge", `{"bridge":"br0"}`, "br0 has 2001:db8::1/64")
	refuses(t, s, "bridge.delete_bridge", `{"bridge":"br0"}`, "br0 has 2001:db8::1/64")
	changes(t, s, "bridge.down_bridge", `{"bridge":"br0","force":true}`)
	changes(t, s, "bridge.up_bridge", `{"bridge":"br0"}`)
	refuses(t, s, "bridge.add_interface", `{"bridge":"br1","interface":"eth0"}`, "eth0 is in br0: take it out of that first")
	changes(t, s, "bridge.delete_bridge", `{"bridge":"br0","force":true}`)

	refuses(t, s, "bridge.delete_bridge", `{"bridge":"virbr0"}`, "virbr0 is looked after by others")
	refuses(t, s, "bridge.delete_bridge", `{"bridge":"eth0"}`, "eth0 is no bridge")
	refuses(t, s, "bridge.up_bridge", `{"bridge":"br7"}`, "there is no bridge br7")
	refuses(t, s, "bridge.add_interface", `{"bridge":"br1","interface":"eth7"}`, "there is no interface eth7")
	refuses(t, s, "bridge.add_bridge", `{"bridge":"-all"}`, `field "bridge"`)
}

func inVlan(t *testing.T) {
	s := examples(t, "vlan")
	ip(t, "link add eth0 type veth peer name eth1")
	answers(t, s, "vlan.list", `{}`, `{"vlans":[]}`)
	answers(t, s, "vlan.add", `{"interface":"eth0","id":100,"dry_run":true}`,
		`{"changed":true,"done":["link add link eth0 name eth0.100 type vlan id 100","link set dev eth0.100 up"]}`)
	if out, err := exec.Command("ip", "link", "add", "link", "eth1", "name", "v1", "type", "vlan", "id", "1").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED %s: this kernel has no tagged networks: %s", t.Name(), out)
	}
	ip(t, "link set eth0 up")
	changes(t, s, "vlan.add", `{"interface":"eth0","id":100}`)
	answers(t, s, "vlan.list", `{}`, `{"vlans":[{"addresses":[],"id":100,"interface":"eth0","name":"eth0.100","up":true},`+
		`{"addresses":[],"id":1,"interface":"eth1","name":"v1","up":false}]}`)
	changes(t, s, "vlan.down", `{"interface":"eth0","id":100}`)
	changes(t, s, "vlan.up", `{"interface":"eth0","id":100}`)
	changes(t, s, "vlan.make_it_so", `{"interface":"eth0","ids":["7","200"]}`)
	if out := ip(t, "-d link show eth0.200"); !strings.Contains(out, "vlan protocol 802.1Q id 200") {
		t.Errorf("ip says %s", out)
	}
	ip(t, "addr add 192.0.2.1/24 dev eth0.7")
	refuses(t, s, "vlan.make_it_so", `{"interface":"eth0","ids":["200"]}`, "eth0.7 has 192.0.2.1/24, which would not work any more: force=true")
	refuses(t, s, "vlan.delete", `{"interface":"eth0","id":7}`, "eth0.7 has 192.0.2.1/24")
	refuses(t, s, "vlan.down", `{"interface":"eth0","id":7}`, "eth0.7 has 192.0.2.1/24")
	changes(t, s, "vlan.delete", `{"interface":"eth0","id":7,"force":true}`)
	refuses(t, s, "vlan.up", `{"interface":"eth0","id":8}`, "eth0 has no network 8")
	refuses(t, s, "vlan.add", `{"interface":"eth9","id":8}`, "there is no interface eth9")
	refuses(t, s, "vlan.add", `{"interface":"eth0","id":4095}`, `field "id"`)
	refuses(t, s, "vlan.make_it_so", `{"interface":"eth0","ids":["4095"]}`, "4095 is more than 4094")
}
