package directory

import (
	"maps"
	"path"
	"slices"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
)

// A site that was rebuilt has a new key and an empty store. Its silence about a machine proves nothing, so the machine
// is awaited: it stays at its place until it enrols again, or an operator removes it.

// keepAwaited returns a site's answer, with the machines of its last word that are awaited. So is a sub-overlord
// whose key is not revoked: its parent forgets it for a moment when it gets a new key.
func (s *sources) keepAwaited(site Site, revoked *pki.RevocationList) Site {
	old := s.sites[site.Via]
	isRebuilt := old.Key != "" && site.Key != "" && old.Key != site.Key
	if site.Key == "" {
		site.Key = old.Key
	}

	var awaited []string
	for _, name := range old.Machines.Without(site.Machines).List() {
		isAwaited := isRebuilt || old.Awaited.Has(name)
		if key := s.sites[path.Join(site.Via, name)].Key; old.Subs.Has(name) && key != "" {
			_, isRevoked := revoked.FindKey(key)
			isAwaited = !isRevoked
		}
		if isAwaited {
			awaited = append(awaited, name)
		}
	}
	if len(awaited) == 0 {
		return site
	}

	awaited = awaited[:min(len(awaited), call.MaxMachines)] // A hostile parent can report a new key each time.
	site.Awaited = nameset.Of(awaited...)
	site.Machines = site.Machines.With(awaited...)
	site.Subs = site.Subs.With(old.Subs.Intersect(site.Awaited).List()...)
	return site
}

// dropAwaited stops waiting for the machines that fit, and reports whether there were any. s.sites must be a copy.
func (s *sources) dropAwaited(fits func(name string) bool) (hasChanged bool) {
	for via, site := range s.sites {
		dropped := nameset.Of(slices.DeleteFunc(slices.Clone(site.Awaited.List()), func(name string) bool {
			return !fits(name)
		})...)
		if dropped.Len() == 0 {
			continue
		}

		site.Awaited = site.Awaited.Without(dropped)
		site.Machines = site.Machines.Without(dropped)
		site.Subs = site.Subs.Without(dropped)
		s.sites[via] = site
		hasChanged = true
	}
	return hasChanged
}

// isEnrolled reports whether any overlord says that it has a permanent machine of a name.
func (s *sources) isEnrolled(name string) bool {
	for _, site := range s.sites {
		if site.Machines.Has(name) && !site.Awaited.Has(name) {
			return true
		}
	}
	return s.own.Has(name)
}

// DropAwaited stops waiting for some machines. Settle stores that.
func (k *Keeper) DropAwaited(names nameset.Set) {
	k.update(func(src *sources) bool {
		src.sites = maps.Clone(src.sites)
		return src.dropAwaited(names.Has)
	})
}

// ListAwaited returns the machines that the overlord at via has lost in a rebuild.
func (d *Directory) ListAwaited(via string) (awaited []Machine) {
	site := d.sites[via]
	for _, name := range site.Awaited.List() {
		awaited = append(awaited, Machine{Name: name, Via: via, IsOverlord: site.Subs.Has(name)})
	}
	return awaited
}

// isBehindAwaited reports whether a machine or an overlord on its route is awaited. No site has its record then.
func (d *Directory) isBehindAwaited(m Machine) bool {
	for at := m.Path(); at != "." && d.Awaited.Len() > 0; at = path.Dir(at) {
		if d.Awaited.Has(path.Base(at)) {
			return true
		}
	}
	return false
}
