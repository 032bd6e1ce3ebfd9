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
	// Left is when the machine left. It stays set if another one takes its place, until an operator confirms that one.
	Left time.Time `json:"left,omitzero"`
	// IsConfirmed reports whether an operator has chosen the machine. It then keeps even a name that is not pinned.
	IsConfirmed bool `json:"confirmed,omitempty"`
}

// record is the part of a directory that is stored. Its maps are replaced, never changed.
type record struct {
	sites   map[string]Site // The key is Site.Via.
	reports Reports
	holders map[string]holder   // The key is the name.
	records map[string]*Records // The key is Records.Via.

	kept   map[string]*keptRecord // The key is the name.
	former map[string]*Records    // former has the last records of the sites that have left, by their name.
	late   map[string]lateClaim   // The key is lateClaim.findID().
}

// sources is all that a directory is made from.
type sources struct {
	record
	// File is the map's file, or nil. It has no say in who exists or owns a name.
	File *Routes

	// Copy is what the parent has last sent, or nil.
	Copy *Copy

	ownKeys   map[string]string // ownKeys has the fingerprints of the own machines, by name.
	self      string
	own, subs nameset.Set
	pools     map[string][]Machine // pools has the ephemeral machines by Via.
}

// findSite returns the last word of an overlord.
func (s *sources) findSite(via string) (site Site, isKnown bool) {
	site, isKnown = s.sites[via]
	if via == "" {
		return Site{Machines: s.own, Subs: s.subs, Keys: site.Keys}, true
	}
	return site, isKnown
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
