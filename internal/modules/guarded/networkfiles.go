package guarded

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"dominion/internal/sys/place"
	"dominion/internal/text/lazyregexp"
)

// resolverFiles are in force without an action.
var resolverFiles = strings.Fields("/etc/gai.conf /etc/host.conf /etc/hosts /etc/nsswitch.conf /etc/resolv.conf")

// A networkFile is a kind of file that sets addresses.
type networkFile struct {
	prefix string
	// unitAction puts it into force, and removes the old address. It may be empty.
	unitAction string
	// advice is the form that works.
	advice string
}

const nmcliAdvice = "--apply 'nmcli connection reload && nmcli connection up NAME'"

var networkFiles = []networkFile{
	{prefix: "/etc/NetworkManager/system-connections/", advice: nmcliAdvice},
	{prefix: "/etc/sysconfig/network-scripts/ifcfg-", unitAction: "restart network.service", advice: nmcliAdvice},
	{prefix: "/etc/netplan/", advice: "--apply 'netplan apply'"},
	{
		prefix: "/etc/systemd/network/", unitAction: "reload systemd-networkd.service",
		advice: "--apply 'networkctl reload'",
	},
}

// leavesAddresses matches a whole line of commands that only read network files, or keep the old address.
var leavesAddresses = lazyregexp.New(`^(?:\s*(?:nmcli +(?:c\w* +(?:reload|load +[^\s;&]+)|g\w* +reload)|` +
	`netplan +generate|systemctl +daemon-reload|systemctl +(?:reload|restart) +NetworkManager(?:\.service)?|` +
	`systemctl +restart +systemd-networkd(?:\.service)?)\s*(?:;|&&|$))*$`)

// checkNetworkActions refuses a change whose test of the connection would still meet the old network.
func (c *Change) checkNetworkActions() error {
	if c.guard.MustReconnect && !c.facts.hasActions && !slices.ContainsFunc(resolverFiles, c.hasFile) {
		return errors.New("must_reconnect tests nothing without an action that puts the files into force; add " +
			"--reload, --restart or --apply")
	}
	isAboutNetwork := c.guard.MustReconnect || c.guard.ChangesNetwork()
	if !isAboutNetwork || !leavesAddresses().MatchString(c.guard.Apply) {
		return nil
	}

	for _, kind := range networkFiles {
		at := slices.IndexFunc(c.record.Items, func(it item) bool { return strings.HasPrefix(string(it.Path), kind.prefix) })
		isEffective := slices.ContainsFunc(c.record.Units, func(u unit) bool { return u.String() == kind.unitAction })
		if at >= 0 && !isEffective {
			return fmt.Errorf("this action leaves the old addresses in force, so a mistake in %s would show only at "+
				"the next boot; use %s", c.record.Items[at].Path, kind.advice)
		}
	}
	return nil
}

func (c *Change) hasFile(name string) bool {
	return slices.Contains(c.checked, place.ResolvePath(name, place.Follow))
}
