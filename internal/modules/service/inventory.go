package service

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"dominion/internal/machine/inventory"
)

// Source returns the inventory's section of enabled and masked units. It reads the links that systemctl makes, because
// systemd takes a second to list its unit files.
func Source(stat inventory.StatFunc) inventory.Source { return newSource(stat, "/etc/systemd/system") }

func newSource(stat inventory.StatFunc, dir string) inventory.Source {
	watched := []string{dir}
	read := func(context.Context) (map[string]string, error) {
		entries, err := os.ReadDir(dir)
		if errors.Is(err, os.ErrNotExist) { // The machine has no systemd.
			err = nil
		}
		units := make(map[string]string)
		watched = watched[:1]
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if to, _ := os.Readlink(path); to == os.DevNull { // Most entries are no links.
				units[e.Name()] = "masked"
			}
			if kind := filepath.Ext(path); !e.IsDir() || kind != ".wants" && kind != ".requires" && kind != ".upholds" {
				continue
			}
			links, unreadable := os.ReadDir(path)
			watched, err = append(watched, path), errors.Join(err, unreadable)
			for _, link := range links {
				if units[link.Name()] == "" {
					units[link.Name()] = "enabled"
				}
			}
		}
		return units, err
	}
	stamp := func() string { return inventory.StampFiles(stat, watched...) }
	return inventory.Source{Section: inventory.Services, Stamp: stamp, Read: read}
}
