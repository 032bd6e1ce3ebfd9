// Package directory says which machines exist in the whole tree, who may claim a name, and what happens when a machine
// arrives or leaves. DESIGN.md has the rules.
package directory

import (
	"cmp"
	"path"
	"slices"
	"sort"
	"strings"

	"dominion/delegation"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Machine is one machine at one place of the tree.
type Machine struct {
	Name string `json:"name"`
	// Via leads to the machine's own overlord, with slashes. It is empty for a machine that is enrolled here.
	Via string `json:"via"`
	// Key tells apart the machines of one name. It is empty if no other place has had the name.
	Key        string `json:"-"`
	IsOverlord bool   `json:"-"`

	// IsEphemeral reports whether the fields below are set. Those of presence are set only below a sub-overlord.
	IsEphemeral bool  `json:"ephemeral,omitempty"`
	IsSuccessor bool  `json:"-"`
	IsOffline   bool  `json:"-"`
	HasStopped  bool  `json:"-"`                  // HasStopped reports whether its agent has said goodbye.
	SinceMs     int64 `json:"since_ms,omitempty"` // SinceMs is when it enrolled, which tells it from a successor.
}

// Branch returns the direct sub-overlord that leads to the machine, or "".
func (m Machine) Branch() string { return findBranch(m.Via) }

func findBranch(via string) string {
	branch, _, _ := strings.Cut(via, "/")
	return branch
}

// Path returns Via with the machine's name.
func (m Machine) Path() string { return path.Join(m.Via, m.Name) }

// isSameAs reports whether two places of one name count as one machine. A permanent one may move within its branch, and
// may get a new key.
func (m Machine) isSameAs(other Machine) bool {
	return m.Branch() == other.Branch() && m.IsEphemeral == other.IsEphemeral && m.SinceMs == other.SinceMs
}

// machines is sorted by name.
type machines []Machine

func (all machines) find(name string) machines {
	from := sort.Search(len(all), func(i int) bool { return all[i].Name >= name })
	to := from
	for to < len(all) && all[to].Name == name {
		to++
	}
	return all[from:to:to]
}

func (all machines) has(m Machine) bool { return slices.ContainsFunc(all.find(m.Name), m.isSameAs) }

func (all machines) selectNames(fits func(Machine) bool) nameset.Set {
	var names []string
	for _, m := range all {
		if fits(m) {
			names = append(names, m.Name)
		}
	}
	return nameset.Of(names...)
}

func isAny(Machine) bool { return true }

func isPermanent(m Machine) bool { return !m.IsEphemeral }

// haveDifferentKeys reports whether the places of one name belong to several machines.
func (all machines) haveDifferentKeys() bool {
	key := ""
	for _, m := range all {
		key = cmp.Or(key, m.Key)
		if m.Key != "" && m.Key != key || m.IsEphemeral && len(all) > 1 {
			return true
		}
	}
	return false
}

// Directory is the tree at one moment. It never changes.
type Directory struct {
	sources
	accepted, refused machines
	shared            machines // shared has the accepted places of the names that have several.
	sitePaths         []string
	asides            map[string][]Aside

	// Hosts has the names of the sub-overlords at every level. It is the same pointer while they are.
	Hosts *nameset.Set

	// Names has the machines at every level, with the sub-overlords.
	Names nameset.Set
	// Conflicts has the names that several accepted machines share.
	Conflicts nameset.Set
	// Unheard has the sub-overlords whose machines are not known at all.
	Unheard nameset.Set
	// Awaited has the machines that a rebuilt site has lost. They are unreachable until they enrol again.
	Awaited nameset.Set

	// ByFile returns the routes of the map's file and of the ephemeral machines. It needs a File.
	ByFile func() (*Routes, error)
	// Live returns the routes to all machines.
	Live func() (*Routes, error)
}

// Find returns the places of a name. The caller must not change them.
func (d *Directory) Find(name string) []Machine { return d.accepted.find(name) }

// IsOwn reports whether a machine of a name is enrolled here.
func (d *Directory) IsOwn(name string) bool { return d.own.Has(name) }

// IsBelow reports whether a machine below a sub-overlord has a name.
func (d *Directory) IsBelow(name string) bool {
	return slices.ContainsFunc(d.Find(name), func(m Machine) bool { return m.Via != "" })
}

// FindClash returns the places of a name if permanent machines with different keys claim it, accepted or not.
func (d *Directory) FindClash(name string) (places []delegation.Place) {
	claims := slices.Concat(d.accepted.find(name), d.refused.find(name))
	if claims = slices.DeleteFunc(claims, func(m Machine) bool { return m.Key == "" }); claims.haveDifferentKeys() {
		for _, m := range claims {
			places = append(places, delegation.Place{Path: strings.Split(m.Path(), "/"), Fingerprint: m.Key})
		}
	}
	return places
}

// IsPermanent reports whether a permanent machine has a name.
func (d *Directory) IsPermanent(name string) bool {
	return slices.ContainsFunc(d.Find(name), isPermanent)
}

// ListBelow returns the machines that a sub-overlord at any level leads to.
func (d *Directory) ListBelow(sub string) nameset.Set {
	return d.accepted.selectNames(func(m Machine) bool { return strings.Contains("/"+m.Via+"/", "/"+sub+"/") })
}

// ListOverlords returns the sub-overlords at every level.
func (d *Directory) ListOverlords() nameset.Set {
	return d.accepted.selectNames(func(m Machine) bool { return m.IsOverlord })
}

// ListRefused returns the names that a machine claims in vain. A refused second route to one machine does not count.
func (d *Directory) ListRefused() nameset.Set {
	return d.refused.selectNames(func(m Machine) bool { return !slices.ContainsFunc(d.Find(m.Name), m.hasKeyOf) })
}

// HasLeft reports whether a machine has left its site, and its name still has labels or groups here.
func (d *Directory) HasLeft(name string) bool { return !d.holders[name].Left.IsZero() }

// ListDeparted returns the permanent machines that have left their site, and still have labels or groups here.
func (d *Directory) ListDeparted() nameset.Set {
	var names []string
	for name, h := range d.holders {
		if !h.IsEphemeral && !h.Left.IsZero() {
			names = append(names, name)
		}
	}
	return nameset.Of(names...)
}

// IsRetired reports whether a name is hidden, because its ephemeral machine has left and may return.
func (d Claims) IsRetired(name string) bool {
	return !d.IsBelow(name) && (d.isRetiredHere(name) || d.holders[name].IsEphemeral && !d.own.Has(name))
}

// Resolve is e.Resolve, but a retired machine is unknown only if e spells its name out. It stays in its groups.
func (d Claims) Resolve(e *target.Expr, env target.Env) (target.Result, error) {
	found, err := e.Resolve(env)
	if slices.ContainsFunc(found.Unknown, d.IsRetired) {
		noMembers := func(string) ([]string, bool) { return nil, true }
		spelled, _ := e.Resolve(target.Env{Group: noMembers}) // Only a group could be missing.
		found.Unknown = slices.DeleteFunc(found.Unknown, func(name string) bool {
			return d.IsRetired(name) && !nameset.Contains(spelled.Unknown, name)
		})
	}
	return found, err
}

// ListVisibleSubs returns the direct sub-overlords that lead to the machines of a view, or are among them.
func (d *Directory) ListVisibleSubs(view *policy.View) []string {
	if view.HasAll(policy.Names) {
		return d.subs.List()
	}

	isVisible := make(map[string]bool)
	for _, name := range view.Select(policy.Names, d.Names.List()) {
		for _, m := range d.Find(name) {
			isVisible[cmp.Or(m.Branch(), name)] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(d.subs.List()), func(sub string) bool { return !isVisible[sub] })
}

// SelectUnknown returns the names that no machine has, accepted or not.
func (d *Directory) SelectUnknown(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return d.Names.Has(name) || len(d.refused.find(name)) > 0
	})
}
