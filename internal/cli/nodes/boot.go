package nodes

import (
	"github.com/spf13/cobra"

	"dominion/internal/cli"
)

func (a *app) bootCmd() *cobra.Command {
	return cli.ParentCommand("boot", "Prepare the network boot of nodes",
		`Nodes boot with iPXE. Your DHCP server points them at the overlord, which sends
a kernel and an initramfs. The initramfs then runs the node scripts.

These commands build that kernel and initramfs, and print the configuration that
the DHCP server needs for PXE boot.`,
		`  # Let all nodes boot the kernel that is unpacked in /srv/kernel
  dominion boot build-initramfs --root /srv/kernel
  # Print a configuration for dnsmasq
  dominion boot dhcp-config --network 192.0.2.0/24 --range 192.0.2.100-192.0.2.199`,
		a.bootInitramfsCmd(), a.bootDHCPCmd())
}
