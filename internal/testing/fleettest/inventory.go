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

// Images is the number of images from which simulated machines are made. They share no version.
const Images = 20

// sectionSizes are those of a small server.
var sectionSizes = map[string]int{
	inventory.Packages: 900, inventory.Updates: 20, inventory.Kernel: 1, inventory.Services: 30,
	inventory.Ports: 8, inventory.Users: 25, inventory.Keys: 5, inventory.Sources: 500,
}

func formatImageVersion(machine int) string { return fmt.Sprintf("3.0.%d-1~deb12u2", machine%Images) }

// ListImageItems returns a section of the image of a simulated machine.
func ListImageItems(machine int, section string) map[string]string {
	values := make(map[string]string, sectionSizes[section])
	for i := range sectionSizes[section] {
		values[fmt.Sprintf("libexample%d", i)] = formatImageVersion(machine)
	}
	return values
}

// ListOwnItems returns the items in which a simulated machine differs from its image: up to ten of 900 packages.
func ListOwnItems(machine int, section string) map[string]string {
	values := make(map[string]string)
	random := rand.New(rand.NewPCG(uint64(machine), 0))
	for range sectionSizes[section] / 90 {
		name := fmt.Sprintf("libexample%d", random.IntN(sectionSizes[section]))
		values[name] = fmt.Sprintf("%s+b%d", formatImageVersion(machine), machine)
	}
	return values
}

// newSimulatedInventory returns the inventory of a machine. If items is not nil, the machine has only those.
func newSimulatedInventory(machine int, items map[string]map[string]string) *observer.Observer {
	opt := observer.Options{
		Scheme: func() inventory.Scheme { return inventory.Deb }, Save: func([]byte) error { return nil },
		Log: slog.New(slog.DiscardHandler),
	}
	for _, section := range inventory.Sections() {
		read := func(context.Context) (map[string]string, error) {
			if items != nil {
				return maps.Clone(items[section]), nil
			}
			values := ListImageItems(machine, section)
			maps.Copy(values, ListOwnItems(machine, section))
			return values, nil
		}
		opt.Sources = append(opt.Sources, inventory.Source{Section: section, Read: read})
	}
	return observer.New(opt)
}
