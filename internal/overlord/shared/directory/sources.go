package directory

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
)

// Site is what one overlord has last said of its permanent machines.
type Site struct {
	Via      string            `json:"via"`
	Machines nameset.Set       `json:"machines"` // Machines includes Subs.
	Subs     nameset.Set       `json:"subs"`
	Keys     map[string]string `json:"keys,omitempty"` // Keys has only the names that occur elsewhere too.

	Key string `json:"key,omitempty"` // Key is the fingerprint of the sub-overlord itself, if it is known.
	// Awaited has those of Machines that the sub-overlord has lost. SetSites finds them.
	Awaited nameset.Set `json:"awaited,omitzero"`
}

func (s Site) equal(other Site) bool {
	hasSameNames := s.Machines.Equal(other.Machines) && s.Subs.Equal(other.Subs) && s.Awaited.Equal(other.Awaited)
	return hasSameNames && s.Key == other.Key && maps.Equal(s.Keys, other.Keys)
}

// Reports has the ephemeral machines below sub-overlords, by their path.
type Reports = map[string]session.EphemeralMachine

// holder is the machine below a sub-overlord to which the labels and groups of a name belong. It is recorded only if
// the machine has left, or another one claims its name.
type holder struct {
	Machine
	Left time.Time `json:"left,omitzero"`
}

// record is the part of a directory that is stored. Its maps are replaced, never changed.
type record struct {
	sites   map[string]Site // The key is Site.Via.
	reports Reports
	holders map[string]holder   // The key is the name.
	records map[string]*Records // The key is Records.Via.
}

// sources is all that a directory is made from.
type sources struct {
	record
	// File is the map's file, or nil.
	File *Routes

	self      string
	builds    int // builds counts the runs of dominion map build.
	own, subs nameset.Set
	pools     map[string][]Machine // pools has the ephemeral machines by Via.
}

// findSite returns the last word of an overlord. For one that has never answered, the map's file speaks.
func (s *sources) findSite(via string) (site Site, isKnown bool) {
	site, isKnown = s.sites[via]
	if via == "" {
		return Site{Machines: s.own, Subs: s.subs, Keys: site.Keys}, true
	}
	if isKnown || s.File == nil {
		return site, isKnown
	}

	node, isMapped := s.File.Map.Find(strings.Split(via, "/")...)
	if !isMapped {
		return site, false
	}
	var names, subs []string
	keys := make(map[string]string)
	for _, n := range node.Below {
		names = append(names, n.Name)
		if n.Overlord || len(n.Below) > 0 {
			subs = append(subs, n.Name)
		}
		if s.File.Barred.Has(n.Name) { // Any other machine may have moved, and got a new key.
			keys[n.Name] = n.Fingerprint
		}
	}
	return Site{Machines: nameset.Of(names...), Subs: nameset.Of(subs...), Keys: keys}, len(names) > 0
}

// ListClaims returns the sorted machines that the overlord at via has, by its last word, accepted or not.
func (s *sources) ListClaims(via string) (claims []Machine, isKnown bool) {
	site, isKnown := s.findSite(via)
	pool := machines(s.pools[via])
	claims = append(make([]Machine, 0, len(pool)+site.Machines.Len()), pool...)
	for _, name := range site.Machines.List() {
		if len(pool.find(name)) == 0 {
			claims = append(claims, Machine{Name: name, Via: via, Key: site.Keys[name], IsOverlord: site.Subs.Has(name)})
		}
	}
	slices.SortFunc(claims, compareMachines)
	return claims, isKnown
}

func compareMachines(a, b Machine) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Via, b.Via))
}

// listMappedBranches returns the branches in which the map's file has a name. That of an own machine is "".
func (s *sources) listMappedBranches(name string) (branches []string) {
	if s.File == nil {
		return nil
	}
	for _, way := range s.File.Index.Ways(name) {
		branches = append(branches, findBranch(strings.Join(way[:len(way)-1], "/")))
	}
	return branches
}

// isMapped reports whether the map's file has the name of a permanent machine in its branch.
func (s *sources) isMapped(m Machine) bool {
	return !m.IsEphemeral && slices.Contains(s.listMappedBranches(m.Name), m.Branch())
}
