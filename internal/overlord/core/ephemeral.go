package core

import (
	"slices"

	"dominion/internal/overlord/storage"
	"dominion/internal/text/nameset"
)

// FindEphemeral returns an ephemeral machine at any level. Via is empty for one that is enrolled here.
func (co *Core) FindEphemeral(name string) (storage.EphemeralState, bool) {
	if m, ok := co.Storage.Ephemeral.Own(name); ok {
		return storage.EphemeralState{
			After: m.After, Since: m.Since, IsSuccessor: m.IsSuccessor, IsOffline: co.Fleet.Session(name) == nil,
		}, true
	}

	m, ok := co.Storage.Ephemeral.Below(name)
	if !ok {
		return m, false
	}
	if _, isEnrolledHere := co.Fleet.State(name); isEnrolledHere {
		return storage.EphemeralState{}, false
	}
	return m, true
}

// IsEphemeral reports whether FindEphemeral has a machine.
func (co *Core) IsEphemeral(name string) bool {
	_, ok := co.FindEphemeral(name)
	return ok
}

// SelectOfflineEphemeral returns those of some names that belong to ephemeral machines that are known to be offline.
func (co *Core) SelectOfflineEphemeral(names []string) (offline []string) {
	if co.Storage.Ephemeral.IsEmpty() {
		return nil
	}
	for _, name := range names {
		if m, _ := co.FindEphemeral(name); m.IsOffline && !co.Storage.Ephemeral.IsAwaited(name) {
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
