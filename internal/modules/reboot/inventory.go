package reboot

import (
	"cmp"
	"context"
	"strings"

	"golang.org/x/sys/unix"

	"dominion/internal/machine/inventory"
)

// Sources returns the inventory's sections of the wanted reboot and of the kernel. stampPackages changes with the
// installed packages.
func Sources(stat inventory.StatFunc, stampPackages func(inventory.StatFunc) string) []inventory.Source {
	stamp := func() string {
		return stampPackages(stat) +
			inventory.StampFiles(stat, "/run/reboot-required", "/run/reboot-required.pkgs", "/run/reboot-needed")
	}
	return []inventory.Source{
		{Section: inventory.Reboot, Stamp: stamp, Read: here.readWanted},
		{Section: inventory.Kernel, Stamp: func() string { return "running" }, Read: readKernel},
	}
}

func (m machine) readWanted(ctx context.Context) (map[string]string, error) {
	wanted, packages, err := m.wanted(ctx, nil)
	if !wanted {
		return nil, err
	}
	return map[string]string{"wanted": cmp.Or(strings.Join(packages, " "), "yes")}, nil
}

func readKernel(context.Context) (map[string]string, error) {
	var name unix.Utsname
	err := unix.Uname(&name)
	return map[string]string{"running": unix.ByteSliceToString(name.Release[:])}, err
}
