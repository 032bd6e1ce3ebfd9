//go:build system

package systemtest_test

import (
	"fmt"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
)

func TestFleetLockoutIsUndoneBesideOtherFirewalls(t *testing.T) {
	t.Parallel()
	const (
		lockout  = "table inet fresh { chain rules { type filter hook input priority 0; policy drop; }; }"
		describe = "iptables -S; iptables -t nat -S; ip6tables -S; nft -s list table inet firewalld 2>/dev/null || :; nft list tables | sort"
	)
	for name, c := range map[string]struct{ start, rules string }{
		"ufw and Docker, which are flushed": {
			`ufw --force enable; mkdir -p /etc/docker
			echo '{"storage-driver": "vfs", "ip-forward": false}' >/etc/docker/daemon.json; systemctl start docker
			iptables -S | grep DOCKER; iptables -S | grep ufw-user-input`, "flush ruleset; " + lockout,
		},
		"firewalld": {"systemctl start firewalld; firewall-cmd --add-port 8080/tcp", lockout},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "firewalld" {
				night.Only(t)
			}
			t.Parallel()
			f := startDaemonFleet(t)
			inBox(f.machines[0], c.start+"\necho 'table inet own {}' >/etc/site.nft; nft -f /etc/site.nft")
			before := inBox(f.machines[0], describe)

			said := f.start("m1", "file.write", "/etc/site.nft", "content="+c.rules, "apply=nft -f /etc/site.nft")()
			f.says(said, "no new connection", "the change was undone")
			if after := inBox(f.machines[0], describe); after != before {
				t.Errorf("the rules were\n%s\nand are now\n%s", before, after)
			}
			f.awaitAll()
		})
	}
}

// A networkManager sets the address of eth0 from a file, whose content has %s for the address.
type networkManager struct {
	file, content string
	units         string // It starts them at boot.
	action        string
	refused       []string // These actions would leave the old address.
}

var networkManagers = map[string]networkManager{
	"ifupdown": {
		file: "/etc/network/interfaces", content: "auto eth0\niface eth0 inet static\n address %s/24\n",
		units: "networking", action: "restart=networking",
	},
	"networkd": {
		file: "/etc/systemd/network/05-eth0.network", content: "[Match]\nName=eth0\n[Network]\nAddress=%s/24\n",
		units: "systemd-networkd", action: "apply=networkctl reload", refused: []string{"restart=systemd-networkd"},
	},
	"netplan": {
		file: "/etc/netplan/50-site.yaml", content: "network: {version: 2, ethernets: {eth0: {addresses: [%s/24]}}}\n",
		units: "systemd-networkd", action: "apply=netplan apply", refused: []string{"reload=systemd-networkd"},
	},
	"NetworkManager": {
		file: "/etc/NetworkManager/system-connections/site.nmconnection",
		content: "[connection]\nid=site\nuuid=6f1d3c52-5f0b-4c1e-9d57-3b0a7c4e8a11\ntype=ethernet\ninterface-name=eth0\n" +
			"[ipv4]\nmethod=manual\naddress1=%s/24\ndad-timeout=0\n[ipv6]\nmethod=ignore\n", // Several boxes get one address.
		units: "NetworkManager", action: "apply=nmcli connection reload && nmcli connection up site",
		refused: []string{"reload=NetworkManager", "restart=NetworkManager", "apply=nmcli connection reload"},
	},
}

// Each round takes more than a minute, so there is one machine for each.
func TestFleetWrongAddressIsUndoneAndARightOneStays(t *testing.T) {
	night.Only(t)
	for _, suite := range []string{"bookworm", "trixie"} {
		for name, manager := range networkManagers {
			t.Run(suite+"/"+name, func(t *testing.T) {
				t.Parallel()
				network := box.NewNetwork(t, suite,
					"ifupdown", "iproute2", "libpam-systemd", "netplan.io", "network-manager", "udev")
				network.Disabled = []string{"NetworkManager.service", "NetworkManager-wait-online.service", "networking.service"}
				startDebianFleet(t, network, 10).changeAddresses(manager)
			})
		}
	}
}

func (f *debianFleet) changeAddresses(manager networkManager) {
	// A box has no udev, and its eth0 comes after the boot, with an address from the test.
	const takeOver = `ln -sf /bin/true "$(command -v udevadm)"; umask 077; printf %s "$0" >"$1"
		case $1 in *.network) chmod 644 "$1";; *.yaml) netplan generate;; esac
		ip address flush dev eth0; systemctl enable $2; systemctl restart $2
		systemctl mask NetworkManager-wait-online systemd-networkd-wait-online`
	for i, b := range f.machines {
		inBox(b, takeOver, fmt.Sprintf(manager.content, fmt.Sprint("192.0.2.", i+2)), manager.file, manager.units)
	}
	f.awaitAll()
	write := func(target, address, action string) string {
		return f.start(target, "file.write", manager.file, "content="+fmt.Sprintf(manager.content, address), action,
			"-o", "jsonl", "--max-machines", "10")()
	}
	wantOfAll := func(said, text string) {
		if n := strings.Count(said, text); n < len(f.machines) {
			f.t.Errorf("only %d machines say %q", n, text)
		}
	}

	for _, action := range manager.refused {
		wantOfAll(write("m*", "198.51.100.4", action), "nothing was changed")
	}
	wantOfAll(write("m*", "198.51.100.4", manager.action), `"undone":true`)
	f.awaitAll()

	f.says(write("m1", "192.0.2.102", manager.action), `"changed":true`, "exit status 0")
	first := f.machines[0]
	first.Do("systemctl", "--no-block", "reboot")
	f.bootAgain(first)
	inBox(first, "systemctl stop $0; rm -rf /run/NetworkManager; ip address flush dev eth0; systemctl start $0", manager.units)
	f.awaitScript("ip -4 -o address show dev eth0 | grep -c inet | grep -x 1; ip address | grep 192.0.2.102/")
	f.awaitAll()
}
