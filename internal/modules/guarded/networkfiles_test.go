package guarded

import (
	"fmt"
	"strings"
	"testing"

	"dominion/internal/sys/place"
	"dominion/internal/work/callargs"
)

func TestActionThatLeavesTheOldAddressIsRefused(t *testing.T) {
	const (
		profile = "/etc/NetworkManager/system-connections/eth0.nmconnection"
		network = "/etc/systemd/network/eth0.network"
		plan    = "/etc/netplan/50-site.yaml"
	)
	for _, test := range []struct{ file, reload, restart, apply, want string }{
		{file: profile, reload: "NetworkManager", want: "nmcli connection up"},
		{file: profile, restart: "NetworkManager", want: "nmcli connection up"},
		{file: profile, apply: "nmcli con reload", want: "nmcli connection up"},
		{file: profile, apply: "nmcli c load " + profile + "; systemctl restart NetworkManager", want: "nmcli"},
		{file: profile, apply: "nmcli con reload && nmcli con up eth0"},
		{file: profile, apply: "/usr/local/bin/apply-network"},
		{file: "/etc/NetworkManager/NetworkManager.conf", reload: "NetworkManager"},
		{file: network, restart: "systemd-networkd", want: "networkctl reload"},
		{file: network, reload: "systemd-networkd"},
		{file: network, apply: "networkctl reload"},
		{file: plan, reload: "systemd-networkd", want: "netplan apply"},
		{file: plan, apply: "netplan generate", want: "netplan apply"},
		{file: plan, apply: "netplan generate && netplan apply"},
		{file: "/etc/network/interfaces", restart: "networking"},
		{file: "/etc/nftables.conf", want: "tests nothing"},
		{file: place.ResolvePath("/etc/hosts", place.Follow)},
	} {
		guard := callargs.Guard{
			Reload: strings.Fields(test.reload), Restart: strings.Fields(test.restart), Apply: test.apply,
			MustReconnect: true,
		}
		r := &record{
			Items: []item{{Path: rawText(test.file)}},
			Units: listUnits(guard, func(name string) string { return name + ".service" }),
		}
		c := Change{guard: guard, record: r, checked: []string{test.file}, facts: facts{hasActions: guard.HasActions()}}
		if err := c.checkNetworkActions(); (err == nil) != (test.want == "") || !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
