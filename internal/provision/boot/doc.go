// Package boot builds what a machine needs to boot: iPXE scripts, an initramfs for a stock kernel, and the
// configuration of DHCP servers. It opens no listener and contacts no overlord.
//
// A boot has these steps:
//
//	DHCP    the site's server, configured by DHCP.Config, names iPXE's script
//	iPXE    GET /boot/ipxe?mac=…: an IPXE script: provision, local disk, hold
//	kernel  with the initramfs of Initramfs.Write, whose /init loads the network
//	        drivers, gets an address, and calls provisiond
//	script  the overlord's, for state init, assembles the new system in /newroot
//	system  /init hands over to /newroot/sbin/init
//
// Root finds a kernel, its modules and their firmware in the layouts of the common distributions. Pair
// installs a kernel and its initramfs together.
//
// The archive format is cpio "newc" (kernel documentation, driver-api/early-userspace/buffer-format): a
// header of 110 digits before each name and content. The package writes it itself, because the only
// maintained library comes with all of u-root.
package boot
