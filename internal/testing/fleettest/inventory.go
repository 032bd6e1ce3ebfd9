package fleettest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"

	"dominion/internal/machine/inventory"
	"dominion/internal/minion/observer"
)

// newSimulatedInventory returns the inventory of a machine from one of 20 images, which share no version. It has 900
// packages, ten of them in versions of its own. The other sections have the sizes of a small server's. If items is
// not nil, the machine has only those.
func newSimulatedInventory(machine int, items map[string]map[string]string) *observer.Observer {
	sizes := map[string]int{
		inventory.Packages: 900, inventory.Updates: 20, inventory.Kernel: 1, inventory.Services: 30,
		inventory.Ports: 8, inventory.Users: 25, inventory.Keys: 5, inventory.Sources: 500,
	}
	opt := observer.Options{
		Scheme: func() inventory.Scheme { return inventory.Deb }, Save: func([]byte) error { return nil },
		Log: slog.New(slog.DiscardHandler),
	}
	for _, section := range inventory.Sections() {
		read := func(context.Context) (map[string]string, error) {
			if items != nil {
				return maps.Clone(items[section]), nil
			}
			values, version := make(map[string]string, sizes[section]), fmt.Sprintf("3.0.%d-1~deb12u2", machine%20)
			for i := range sizes[section] {
				values[fmt.Sprintf("libexample%d", i)] = version
			}
			random := rand.New(rand.NewPCG(uint64(machine), 0))
			for _, i := range random.Perm(sizes[section])[:sizes[section]/90] {
				values[fmt.Sprintf("libexample%d", i)] = fmt.Sprintf("%s+b%d", version, machine)
			}
			return values, nil
		}
		opt.Sources = append(opt.Sources, inventory.Source{Section: section, Read: read})
	}
	return observer.New(opt)
}
