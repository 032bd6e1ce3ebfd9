package directory

import (
	"path"
	"slices"

	"dominion/delegation"
	"dominion/internal/text/nameset"
)

// Routes is a map by which orders travel.
type Routes struct {
	Map    delegation.Map
	Index  *delegation.Index
	Barred nameset.Set // Barred has the names that get no orders, because machines with different keys share them.
	// LeftOut has the routes to the machines that Index lacks, or is nil.
	LeftOut *Routes
}

// NewRoutes indexes a map.
func NewRoutes(m delegation.Map, barred nameset.Set) *Routes {
	index := delegation.Unambiguous(m, barred.List()...).Index(barred.List()...)
	return &Routes{Map: m, Index: index, Barred: barred}
}

// ToNode returns the machine as a map has it.
func (m Machine) ToNode() delegation.Node {
	return delegation.Node{Name: m.Name, Overlord: m.IsOverlord, Fingerprint: m.Key}
}

// addRoutes returns the routes of a map with more machines.
func (d *Directory) addRoutes(m delegation.Map, more machines, barred nameset.Set) (*Routes, error) {
	sites := make(map[string][]delegation.Node)
	for _, m := range more {
		sites[m.Via] = append(sites[m.Via], m.ToNode())
	}

	self := m.Self
	self.Name, self.Overlord, self.Life, self.Below = d.self, true, delegation.Alive, slices.Clone(self.Below)
	for via, nodes := range sites {
		for at := path.Clean(via); at != "."; at = path.Dir(at) {
			nodes = []delegation.Node{{Name: path.Base(at), Overlord: true, Below: nodes}}
		}
		self.Below = append(self.Below, nodes...) // New merges siblings of one name.
	}
	whole, err := delegation.New(self)
	whole.Cuts = slices.Concat(m.Cuts, whole.Cuts)
	return NewRoutes(whole, barred), err
}

func (d *Directory) routeAll() (*Routes, error) {
	return d.addRoutes(delegation.Map{}, d.accepted, d.Conflicts)
}

func (d *Directory) routeByFile() (*Routes, error) { return d.Complete(d.File) }

// ListMisrouted returns the names for which a map leads to a refused machine. No map may give that one the groups and
// rights of its name.
func (d *Directory) ListMisrouted(ix *delegation.Index) nameset.Set {
	return d.refused.selectNames(func(m Machine) bool {
		isSecondRoute := slices.ContainsFunc(d.Find(m.Name), m.hasKeyOf)
		return !isSecondRoute && !d.own.Has(m.Name) && leadsThrough(ix, m)
	})
}

// leadsThrough reports whether a map has the name of a machine in its branch.
func leadsThrough(ix *delegation.Index, m Machine) bool {
	return slices.ContainsFunc(ix.Ways(m.Name), func(way delegation.Path) bool {
		return len(way) > 1 && way[0] == m.Branch()
	})
}

// Complete adds the ephemeral machines to a built map, which would keep the dead ones and lack the new ones.
func (d *Directory) Complete(built *Routes) (r *Routes, err error) {
	var added, leftOut machines
	for _, m := range d.accepted {
		switch {
		case built.Index.Has(m.Name) || built.Barred.Has(m.Name):
		case m.IsEphemeral:
			added = append(added, m)
		default:
			leftOut = append(leftOut, m)
		}
	}

	r = new(*built)
	if len(added) > 0 {
		clashes := added.selectNames(func(m Machine) bool { return d.Conflicts.Has(m.Name) })
		r, err = d.addRoutes(built.Map, added, built.Barred.With(clashes.List()...))
	}
	if len(leftOut) > 0 && err == nil {
		r.LeftOut, err = d.addRoutes(delegation.Map{}, leftOut, d.Conflicts)
	}
	return r, err
}
