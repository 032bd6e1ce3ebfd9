package directory

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"dominion/internal/text/nameset"
)

// Any site can report any name and key. So a branch that reports one which another branch has had first shares that
// machine's record only after the machine has signed for it.

// lateClaim is a machine that a branch has reported after another branch.
type lateClaim struct {
	Branch string `json:"branch"`
	Name   string `json:"name"`
	// Key is that of the earlier machine, or is empty if it is not known.
	Key      string `json:"key,omitempty"`
	IsProven bool   `json:"proven,omitempty"`
}

func (c lateClaim) findID() string { return path.Join(c.Branch, c.Name) }

func (d *Directory) isUnproven(m Machine) bool {
	claim, isLate := d.late[path.Join(m.Branch(), m.Name)]
	return isLate && !claim.IsProven
}

func (d *Directory) hasRecord(via, name string) bool {
	return d.records[via] != nil && d.records[via].machines[name] != nil
}

// keyIndex finds the machines of a key. Of a place it has only the name and Via.
type keyIndex struct {
	places map[string][]Machine
	shared map[string]bool // shared has the keys with several places.
}

func newKeyIndex(src sources) keyIndex {
	x := keyIndex{places: make(map[string][]Machine), shared: make(map[string]bool)}
	for via, r := range src.records {
		x.update(via, nil, r.keys)
	}
	return x
}

// update follows a change of one overlord's keys, which are by name.
func (x keyIndex) update(via string, old, now map[string]string) {
	set := func(key string, places []Machine) {
		x.places[key] = places
		delete(x.shared, key)
		if len(places) == 0 {
			delete(x.places, key)
		} else if len(places) > 1 {
			x.shared[key] = true
		}
	}
	for name, key := range old {
		if now[name] != key {
			set(key, slices.DeleteFunc(x.places[key], func(m Machine) bool { return m.Name == name && m.Via == via }))
		}
	}
	for name, key := range now {
		if old[name] != key && len(x.places[key]) < maxPlacesOfAKey {
			set(key, append(x.places[key], Machine{Name: name, Via: via}))
		}
	}
}

// maxPlacesOfAKey keeps a site that reports one key for all its machines from causing quadratic work.
const maxPlacesOfAKey = 16

// ListKeys returns the fingerprints that the accepted and the refused places of a name have reported.
func (d *Directory) ListKeys(name string) (keys []string) {
	for _, m := range slices.Concat(d.accepted.find(name), d.refused.find(name)) {
		if key := d.FindKey(m); key != "" {
			keys = append(keys, key)
		}
	}
	return nameset.Sort(keys)
}

// ListOwnKeys returns the fingerprints of the own machines, by name. The caller must not change them.
func (d *Directory) ListOwnKeys() map[string]string { return d.ownKeys }

// FindKey returns the fingerprint of the machine at a place, or "" if its overlord has reported none.
func (d *Directory) FindKey(m Machine) string {
	switch r := d.records[m.Via]; {
	case m.Via == "":
		return d.ownKeys[m.Name]
	case r != nil:
		return r.keys[m.Name]
	}
	return ""
}

// noteLateClaims looks at the names and keys that are new in a site's records. d.late must be a copy.
func (d *Directory) noteLateClaims(old, now *Records, keys keyIndex) {
	branch := findBranch(now.Via)
	keptKeys := sync.OnceValue(func() map[string]*keptRecord {
		rows := make(map[string]*keptRecord)
		for _, row := range d.kept {
			rows[row.Key] = row
		}
		return rows
	})
	isTakenElsewhere := func(name, key string) bool {
		row := keptKeys()[key]
		wasTaken := row != nil && row.Name != name && findBranch(row.Via) != branch
		return wasTaken || slices.ContainsFunc(keys.places[key], func(m Machine) bool {
			return m.Name != name && m.Branch() != branch
		})
	}

	for name := range now.machines {
		claim := lateClaim{Branch: branch, Name: name}
		_, isLate := d.late[claim.findID()]
		key := now.keys[name]
		switch {
		case key != "" && key != old.keys[name] && isTakenElsewhere(name, key):
			claim.Key = key
			d.late[claim.findID()] = claim
		case old.machines[name] == nil && !isLate:
			if claim.Key, isLate = d.findEarlierKey(branch, name); isLate {
				d.late[claim.findID()] = claim
			}
		}
	}
}

// findEarlierKey returns the key under which another branch has or had a name.
func (d *Directory) findEarlierKey(branch, name string) (key string, isTaken bool) {
	for _, m := range d.Find(name) {
		hasReported := m.Via == "" || d.hasRecord(m.Via, name)
		if m.Branch() != branch && hasReported && !d.isUnproven(m) {
			return cmp.Or(d.FindKey(m), m.Key), true
		}
	}
	if row := d.kept[name]; row != nil && findBranch(row.Via) != branch {
		return row.Key, true
	}
	return "", false
}

// sweepLateClaims drops the claims that were given up, and those whose machine no other branch has any more. d.late
// must be a copy.
func (d *Directory) sweepLateClaims(keys keyIndex) {
	for id, c := range d.late {
		isInBranch := func(m Machine) bool { return m.Branch() == c.Branch }
		isElsewhere := func(m Machine) bool { return !isInBranch(m) }
		places := d.Find(c.Name)
		isReported := slices.ContainsFunc(d.sitePaths, func(via string) bool {
			return findBranch(via) == c.Branch && d.hasRecord(via, c.Name)
		})
		isAlone := len(places) > 0 && !slices.ContainsFunc(slices.Concat(places, keys.places[c.Key]), isElsewhere)
		if isSettled := isAlone && !d.keepsKeyOf(c); isSettled || !isReported {
			delete(d.late, id)
		}
	}
}

// keepsKeyOf reports whether the key of a claim has a kept record under another name.
func (d *Directory) keepsKeyOf(c lateClaim) bool {
	for _, row := range d.kept {
		if c.Key != "" && row.Key == c.Key && row.Name != c.Name {
			return true
		}
	}
	return false
}

// ListUnproven returns the places that report the key of an earlier machine, and have yet to prove it. Each has that
// key.
func (d *Directory) ListUnproven() (places []Machine) {
	for _, c := range d.late {
		for _, m := range slices.Concat(d.accepted.find(c.Name), d.refused.find(c.Name)) {
			m.Key = d.FindKey(m)
			hasEarlierKey := m.Key != "" && m.Key == c.Key
			if m.Branch() == c.Branch && !c.IsProven && hasEarlierKey {
				places = append(places, m)
			}
		}
	}
	return places
}

// ListSitesSharingWith returns the paths of the sites in other branches that have a machine of the site at a path.
func (d *Directory) ListSitesSharingWith(via string) (paths []string) {
	for name := range d.asides {
		places := d.listSharingPlaces(name)
		if slices.ContainsFunc(places, func(m Machine) bool { return strings.HasPrefix(m.Via+"/", via+"/") }) {
			others := slices.DeleteFunc(places, func(m Machine) bool { return m.Branch() == findBranch(via) })
			paths = append(paths, listSitesOnRoutes(others)...)
		}
	}
	return nameset.Sort(paths)
}

// ListSitesOf returns the paths of the sites that lead to some machines, accepted or not.
func (d *Directory) ListSitesOf(names []string) []string {
	routes := make(map[string]Machine)
	for _, name := range names {
		for _, m := range slices.Concat(d.accepted.find(name), d.refused.find(name)) {
			routes[m.Via] = m
		}
	}
	return nameset.Sort(listSitesOnRoutes(slices.Collect(maps.Values(routes))))
}

func listSitesOnRoutes(places []Machine) (paths []string) {
	for _, m := range places {
		for at := m.Via; at != "" && at != "."; at = path.Dir(at) {
			paths = append(paths, at)
		}
	}
	return paths
}

// NoteProven takes the word of a machine that it is at a place.
func (k *Keeper) NoteProven(m Machine) {
	k.editRecords(func(next *Directory) { next.trustClaim(m) })
}

func (d *Directory) trustClaim(m Machine) {
	id := path.Join(m.Branch(), m.Name)
	if claim, isLate := d.late[id]; isLate {
		claim.IsProven = true
		d.late = maps.Clone(d.late)
		d.late[id] = claim
	}
}
