// Package groupmembers finds out which machines are in a group, or meet a condition, by the marks of all overlords. It
// reads the directory's records and the answers that it is given, and never waits. Targets and the policy both use it.
package groupmembers

import (
	"maps"
	"slices"

	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
)

// Route is the way to some machines of one sub-overlord.
type Route struct {
	Via      string
	Machines []string // Machines is sorted.
	// IsSecond reports whether orders take another route to these machines. This one can then only exclude them.
	IsSecond bool
}

// Verdicts is one overlord's result of a condition for its own machines. Its lists are sorted.
type Verdicts struct {
	Fit, Unjudged []string
}

// Finder decides for the machines of some routes.
type Finder struct {
	Directory *directory.Directory // Directory is required.
	Own       storage.Author       // Own is this overlord, and is required.
	Machines  []string             // Machines is sorted, and has those of the routes and this overlord's own.
	Routes    []Route

	// IsSilent has the names of the sub-overlords that were asked in vain.
	IsSilent map[string]bool
	// HasAskedForMembers reports whether the caller adds the members that the sub-overlords have just named.
	HasAskedForMembers bool
	// GroupVerdicts has the answers for the conditions of dynamic groups, by the condition's text and then by Via.
	GroupVerdicts map[string]map[string]Verdicts
}

// NewFinder returns a Finder that follows the last records. Its routes lead to the machines below sub-overlords.
func NewFinder(d *directory.Directory, own storage.Author, machines []string) *Finder {
	f := &Finder{Directory: d, Own: own, Machines: nameset.Of(machines...).List()}
	routes := make(RouteTable)
	if len(d.ListSites()) > 0 {
		for _, name := range f.Machines {
			for i, m := range d.Find(name) {
				routes.Add(name, m.Via, i > 0)
			}
		}
	}
	f.Routes = routes.List()
	return f
}

// RouteTable collects machines by their route.
type RouteTable map[routeKey][]string

type routeKey struct {
	via      string
	isSecond bool
}

// Add takes the machines in their order. It skips those that are enrolled here.
func (t RouteTable) Add(name, via string, isSecond bool) {
	if key := (routeKey{via: via, isSecond: isSecond}); via != "" {
		t[key] = append(t[key], name)
	}
}

// List returns the routes in any order.
func (t RouteTable) List() (routes []Route) {
	for key, machines := range t {
		routes = append(routes, Route{Via: key.via, Machines: machines, IsSecond: key.isSecond})
	}
	return routes
}

// ListBelow returns the machines whose orders go through a sub-overlord.
func (f *Finder) ListBelow() nameset.Set {
	return f.selectMachines(func(r Route) bool { return !r.IsSecond })
}

func (f *Finder) selectMachines(fits func(Route) bool) nameset.Set {
	var names []string
	for _, r := range f.Routes {
		if fits(r) {
			names = append(names, r.Machines...)
		}
	}
	return nameset.Of(names...)
}

// isStale reports whether the last of some words of a route may be out of date. On a second route the last records
// count as they are.
func (f *Finder) isStale(r Route, words directory.Words) bool {
	return !r.IsSecond && slices.ContainsFunc(words, func(w directory.Word) bool { return f.IsSilent[w.Site] })
}

// findLabelsHere returns the labels that this overlord and those above give a machine. They win over those from below.
func (f *Finder) findLabelsHere(name string) label.Set {
	return label.Merge(f.Own.LabelsOf(name), f.Directory.FindLabelsAbove(name))
}

// FindLabels returns the labels of a machine on the route that orders take, as far as they are known.
func (f *Finder) FindLabels(name string) label.Set {
	var below label.Set
	if places := f.Directory.Find(name); len(places) > 0 {
		below, _ = f.Directory.ListWords(places[0].Via).FindLabels(name)
	}
	return label.Merge(below, f.findLabelsHere(name))
}

// ListSites returns the sorted paths of the sub-overlords on all routes.
func (f *Finder) ListSites() []string {
	isOnARoute := make(map[string]bool)
	for _, r := range f.Routes {
		for _, w := range f.Directory.ListWords(r.Via) {
			isOnARoute[w.Path] = true
		}
	}
	return slices.Sorted(maps.Keys(isOnARoute))
}
