package directory

import (
	"maps"
	"path"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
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

// followSites moves the last word of each awaited sub-overlord that now answers below another parent. s.sites must be
// a copy.
func (s *sources) followSites(revoked *pki.RevocationList) {
	paths := slices.Sorted(maps.Keys(s.sites))
	for _, from := range paths {
		parent, name := path.Split(from)
		if !s.sites[strings.TrimSuffix(parent, "/")].Awaited.Has(name) {
			continue
		}
		i := slices.IndexFunc(paths, func(other string) bool {
			return other != from && path.Base(other) == name && s.sites[other].Via == other
		})
		if i < 0 || s.sites[from].Via != from {
			continue
		}

		to := paths[i]
		answer := s.sites[to]
		for _, via := range paths {
			site, isThere := s.sites[via]
			if !isThere || !strings.HasPrefix(via+"/", from+"/") {
				continue
			}
			delete(s.sites, via)
			site.Via = to + strings.TrimPrefix(via, from)
			if _, hasAnswered := s.sites[site.Via]; !hasAnswered || via == from {
				s.sites[site.Via] = site
			}
		}
		s.sites[to] = s.keepAwaited(answer, revoked)
	}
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

// hasReturned reports whether any overlord says that it has a permanent machine of a name. A sub-overlord must also
// have answered there, so that followSites keeps its machines.
func (s *sources) hasReturned(name string) bool {
	for via, site := range s.sites {
		if site.Subs.Has(name) && site.Awaited.Has(name) && s.sites[path.Join(via, name)].Via != "" {
			return false
		}
	}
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

// DropRevoked takes machines that the top has revoked out of their sites' last words. Settle stores that.
func (k *Keeper) DropRevoked(names nameset.Set) {
	k.update(func(src *sources) bool {
		src.sites = maps.Clone(src.sites)
		for via, site := range src.sites {
			site.Machines = site.Machines.Without(names)
			site.Awaited = site.Awaited.Without(names)
			src.sites[via] = site
		}
		src.reports = maps.Clone(src.reports)
		maps.DeleteFunc(src.reports, func(_ string, m session.EphemeralMachine) bool { return names.Has(m.Name) })
		return true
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
