package boot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/internal/text/input"
)

// networkModules go into every initramfs if the kernel has them.
var networkModules = []string{
	"af_packet",
	"crc32c_generic", "crc32c_intel", // the kernel asks for these by itself, for bnx2x and others
	"virtio_pci", "virtio_mmio", "virtio_net", "virtio_rng", "vmxnet3", "xen_netfront", "hv_netvsc", "pci_hyperv", "ena",
	"xhci_pci", "ehci_pci", "r8152", "ax88179_178a", "asix", "cdc_ether", "cdc_ncm", // USB adapters
}

// networkDirs hold the drivers of all Ethernet cards and their transceivers.
var networkDirs = []string{"drivers/net/ethernet/", "drivers/net/phy/", "drivers/net/mdio/"}

// switchDirs hold the drivers of switch chips. No server boots by them, and their firmware is huge.
var switchDirs = []string{"/mlxsw/", "/prestera/", "/rocker/", "/mscc/", "/sparx5/", "/lan966x/"}

// isNetworkModule reports whether a module's name or directory puts it into every initramfs.
func isNetworkModule(name, file string) bool {
	in := func(dir string) bool { return strings.Contains(file, dir) }
	isSwitch := in("/ethernet/") && slices.ContainsFunc(switchDirs, in)
	return slices.Contains(networkModules, name) || slices.ContainsFunc(networkDirs, in) && !isSwitch
}

// takeNamed adds the modules that the user asks for.
func (c *catalog) takeNamed(ctx context.Context, names []string) error {
	for _, name := range names {
		err := c.take(ctx, name)
		if near := c.nearest(name); err != nil && near != "" {
			return fmt.Errorf("%w; did you mean %s?", err, near)
		}
		if err != nil {
			return err
		}
	}
	for _, name := range c.omit {
		if c.files[name] == nil {
			c.warn("--omit-module %s has no effect: the kernel has no such module", name)
		}
	}
	return nil
}

// nearest returns the modules that an unknown name may stand for.
func (c *catalog) nearest(name string) string {
	if c.files[name] != nil || c.builtin[name] != "" {
		return ""
	}
	return strings.Join(input.Nearest(name, slices.Sorted(maps.Keys(c.files))), " or ")
}

// takeNetwork adds the kernel's network drivers, their replacements, and the network drivers of vendors.
func (c *catalog) takeNetwork(ctx context.Context) error {
	var others []string
	for _, name := range slices.Sorted(maps.Keys(c.files)) {
		files := c.files[name]
		wanted := slices.ContainsFunc(files, func(f moduleFile) bool { return isNetworkModule(name, f.name) })
		if !wanted && !strings.HasPrefix(files[0].name, "kernel/") && !slices.Contains(c.omit, name) {
			m, err := c.read(ctx, name)
			if err != nil {
				c.warn("skipping the module %s: %v", name, err)
			} else if wanted = m.drivesEthernet(); !wanted {
				others = append(others, name)
			}
		}
		if !wanted {
			continue
		}
		err := c.take(ctx, name)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if missing, ok := errors.AsType[missingModule](err); ok {
			if !missing.omitted {
				c.warn("skipping the module %s: it needs the module %s, which is missing from the kernel",
					name, missing.name)
			}
		} else if err != nil {
			return fmt.Errorf("%w; to build without this driver, add --omit-module %s", err, name)
		}
	}
	if others = slices.DeleteFunc(others, func(name string) bool { return c.taken[name] != nil }); len(others) > 0 {
		c.warn("skipping these add-on modules, because they are not Ethernet drivers: %s; to include one, use "+
			"--module NAME", strings.Join(others, ", "))
	}
	if len(c.order) == 0 {
		c.warn("kernel %s has no network driver modules; unpack all of its packages into %s", c.version, c.root)
	}
	return nil
}
