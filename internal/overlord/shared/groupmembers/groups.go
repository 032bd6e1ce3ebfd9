package groupmembers

import (
	"context"
	"slices"
	"strings"

	"dominion/internal/machine/partial"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// Definition is a group as this overlord or one above has it.
type Definition struct {
	Dynamic *storage.LiveGroup // Dynamic is nil for another kind of group.
	// Members has those of a static group. For a dynamic one, the caller adds those that it has judged itself.
	Members []string
	IsAbove bool
}

// ListDefinitions returns the static and dynamic groups of a name, from the top down to this overlord.
func ListDefinitions(d *directory.Directory, own storage.Author, name string) (all []Definition) {
	add := func(a storage.Author, isAbove bool) {
		members, isStatic := a.Group(name)
		if dynamic := a.LiveGroup(name); isStatic || dynamic != nil {
			all = append(all, Definition{Dynamic: dynamic, Members: members, IsAbove: isAbove})
		}
	}
	for _, l := range d.Copy.ListLevels() {
		add(l, true)
	}
	add(own, false)
	return all
}

// CompleteGroup returns a group with the marks of all overlords. ofSites is the result of FindGroupOfSites.
func (f *Finder) CompleteGroup(
	ctx context.Context, name string, definitions []Definition, ofSites partial.Group,
) (group partial.Group) {
	for _, def := range definitions {
		group.Add(f.CompleteDefinition(ctx, def))
	}
	for _, via := range f.ListSites() {
		if dynamic := f.Directory.FindRecords(via).FindDynamicGroup(name); dynamic != nil {
			below := *f
			below.Machines = f.selectMachines(func(r Route) bool { return strings.HasPrefix(r.Via+"/", via+"/") }).List()
			ofSites = below.applyForeignLabels(ctx, dynamic, ofSites)
		}
	}
	group.Add(ofSites)

	if f.Directory.HasForeignMarks() {
		group.Disputed = append(group.Disputed, f.listAsideMembers(name)...)
	}
	if len(group.Disputed) > 0 {
		group.Disputed = nameset.Subtract(group.Disputed, nameset.Of(group.Members...).List())
	}
	return group
}

// CompleteDefinition returns the members of one overlord's group, by the labels and facts of all.
func (f *Finder) CompleteDefinition(ctx context.Context, def Definition) partial.Group {
	group := partial.Group{Members: slices.Clip(def.Members)}
	switch {
	case def.Dynamic == nil && def.IsAbove:
		group.Unknown = f.listUnrecorded()
		return group
	case def.Dynamic == nil:
		return group
	}

	if len(f.Routes) > 0 {
		group.Members = nameset.Subtract(def.Members, f.ListBelow().List())
	}
	for _, r := range f.Routes {
		group.Add(f.limitToRoute(r, f.judgeGroup(ctx, def.Dynamic, r)))
	}
	if def.Dynamic.Condition != nil {
		c := Condition{Expr: def.Dynamic.Condition, Verdicts: f.GroupVerdicts[def.Dynamic.Where]}
		group = dispute(group, f.ListVetoed(ctx, c))
	}
	return f.applyForeignLabels(ctx, def.Dynamic, group)
}

// dispute makes some machines disputed, if they are members.
func dispute(group partial.Group, vetoed nameset.Set) partial.Group {
	if vetoed.Len() > 0 {
		members := nameset.Of(group.Members...)
		group.Members = members.Without(vetoed).List()
		group.Disputed = append(group.Disputed, members.Intersect(vetoed).List()...)
	}
	return group
}

// FindGroupOfSites returns the members that the sites' own groups of a name have.
func (f *Finder) FindGroupOfSites(ctx context.Context, name string) (group partial.Group) {
	for _, r := range f.Routes {
		words := f.Directory.ListWords(r.Via)
		for i, w := range words {
			group.Add(f.limitToRoute(r, f.findAtSite(ctx, name, r, w, f.isStale(r, words[:i+1]))))
		}
	}
	return group
}

// limitToRoute reduces the members on a second route to what can exclude them.
func (f *Finder) limitToRoute(r Route, found partial.Group) partial.Group {
	if !r.IsSecond {
		return found
	}

	words := f.Directory.ListWords(r.Via)
	hasRecords := func(name string) bool { _, isKnown := words.FindLabels(name); return isKnown }
	return partial.Group{Disputed: found.Members, Unconfirmed: slices.DeleteFunc(slices.Clone(found.Unknown), hasRecords)}
}

// findAtSite returns the machines of a route that are in one sub-overlord's group.
func (f *Finder) findAtSite(ctx context.Context, name string, r Route, w directory.Word, isStale bool) partial.Group {
	source, _, isSourced := target.Source(name)
	hasAnswered := f.HasAskedForMembers && !isStale && !r.IsSecond
	switch {
	case hasAnswered && (w.Records == nil || isSourced):
		return partial.Group{}
	case w.Records == nil:
		return findInStaticGroup(name, r, w, false)
	case isSourced && slices.Contains(w.Records.Catalogue.Sources, source):
		return partial.Group{Unknown: r.Machines}
	}

	hasGroup, dynamic := w.Records.HasGroup(name), w.Records.FindDynamicGroup(name)
	switch {
	case !hasGroup && isStale: // The site may have made the group since its last report.
		return partial.Group{Unconfirmed: r.Machines}
	case !hasGroup:
		return partial.Group{}
	case dynamic == nil:
		return findInStaticGroup(name, r, w, isStale)
	case isStale:
		return partial.Group{Unknown: r.Machines}
	}
	return f.judgeGroup(ctx, dynamic, r)
}

func findInStaticGroup(name string, r Route, w directory.Word, isStale bool) (group partial.Group) {
	for _, machine := range r.Machines {
		switch record, isKnown := w.FindRecord(machine); {
		case !isKnown:
			group.Unknown = append(group.Unknown, machine)
		case nameset.Contains(record.Groups, name):
			group.Members = append(group.Members, machine)
		case isStale:
			group.Unconfirmed = append(group.Unconfirmed, machine)
		}
	}
	return group
}

// judgeGroup returns the machines of a route that are in a dynamic group of any overlord.
func (f *Finder) judgeGroup(ctx context.Context, g *storage.LiveGroup, r Route) partial.Group {
	if g.Invalid != nil {
		return partial.Group{Unknown: r.Machines}
	}
	named, _ := g.Expr.Resolve(target.Env{Known: r.Machines}) // It names no group.
	if g.Where == "" {
		return partial.Group{Members: named.Names}
	}

	r.Machines = named.Names
	found := f.Judge(ctx, Condition{Expr: g.Condition, Verdicts: f.GroupVerdicts[g.Where]}, r)
	return partial.Group{Members: found.Fit, Unknown: found.Unknown, Unconfirmed: found.Unconfirmed}
}

// HasGroup reports whether a sub-overlord on one of the routes has a group by its last records, or has had it.
func (f *Finder) HasGroup(name string) bool {
	isAtSite := func(via string) bool { return f.Directory.FindRecords(via).HasGroup(name) }
	return slices.ContainsFunc(f.ListSites(), isAtSite) || slices.Contains(f.Directory.ListAsideGroups(), name)
}

// VisitRecords calls visit for each record on the routes that orders take, the highest overlord of a machine first.
func (f *Finder) VisitRecords(visit func(machine, site string, r directory.Record)) {
	for _, r := range f.Routes {
		if r.IsSecond {
			continue
		}
		words := f.Directory.ListWords(r.Via)
		for _, name := range r.Machines {
			for _, w := range words {
				record, _ := w.FindRecord(name)
				visit(name, w.Site, record)
			}
		}
	}
}

// ListWithoutInventory returns the machines below sub-overlords that may be in a group of any overlord, because its
// condition reads packages that are not known.
func (f *Finder) ListWithoutInventory(name string) (machines []string) {
	var above []*storage.LiveGroup
	for _, def := range ListDefinitions(f.Directory, f.Own, name) {
		above = append(above, def.Dynamic)
	}

	for _, r := range f.Routes {
		groups := slices.Clone(above)
		for _, w := range f.Directory.ListWords(r.Via) {
			groups = append(groups, w.Records.FindDynamicGroup(name))
		}
		for _, g := range groups {
			if readsPackages(g) {
				named, _ := g.Expr.Resolve(target.Env{Known: r.Machines}) // It names no group.
				machines = append(machines, nameset.Intersect(named.Names, f.GroupVerdicts[g.Where][r.Via].Unjudged)...)
			}
		}
	}
	return machines
}

func readsPackages(g *storage.LiveGroup) bool {
	if g == nil || g.Invalid != nil || g.Condition == nil {
		return false
	}
	packages, _ := g.Condition.Packages()
	return len(packages) > 0
}
