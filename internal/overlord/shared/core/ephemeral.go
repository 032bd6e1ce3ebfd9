package core

import (
	"slices"

	"dominion/internal/text/nameset"
)

// IsEphemeral reports whether a machine at any level is ephemeral.
func (co *Core) IsEphemeral(name string) bool { return co.Directory.FindEphemeral(name).IsEphemeral }

// SelectOfflineEphemeral returns those of some names that belong to ephemeral machines that are known to be offline.
func (co *Core) SelectOfflineEphemeral(names []string) (offline []string) {
	d := co.Directory.Now()
	for _, name := range names {
		if co.Directory.FindEphemeral(name).IsOffline && !co.Storage.Ephemeral.IsAwaited(name) && !d.IsPermanent(name) {
			offline = append(offline, name)
		}
	}
	return offline
}

// ListExcused returns the sorted own machines that are no problem while they are offline: the ephemeral ones, and those
// in maintenance.
func (co *Core) ListExcused() []string {
	names := slices.Clone(co.Storage.Maintenance().Machines())
	for _, m := range co.Storage.Ephemeral.ListOwn() {
		names = append(names, m.Name)
	}
	return nameset.Sort(names)
}
