package groupmembers

import (
	"context"
	"slices"

	"dominion/internal/machine/partial"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// FindGroup returns a group with the sites' word. own has the members that this overlord's own data give it.
//
//nolint:contextcheck,nolintlint // The policy has no context, and the cost limit bounds the time.
func (f *Finder) FindGroup(name string, own []string) partial.Group {
	ctx := context.Background()
	group := f.CompleteOwnGroup(ctx, f.Storage.LiveGroup(name), own)
	group.Add(f.FindGroupOfSites(ctx, name))
	return group
}

// CompleteOwnGroup returns one of this overlord's groups with the labels and facts of the sites. own has its members
// without them. dynamic is nil for another kind of group.
func (f *Finder) CompleteOwnGroup(ctx context.Context, dynamic *storage.LiveGroup, own []string) partial.Group {
	if dynamic == nil || dynamic.Condition == nil || len(f.Routes) == 0 {
		return partial.Group{Members: slices.Clip(own)}
	}

	group := partial.Group{Members: nameset.Subtract(own, f.ListBelow().List())}
	for _, r := range f.Routes {
		group.Add(f.limitToRoute(r, f.judgeGroup(ctx, dynamic, r)))
	}

	vetoed := f.ListVetoed(ctx, Condition{Expr: dynamic.Condition, Verdicts: f.GroupVerdicts[dynamic.Where]})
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

// HasGroup reports whether a sub-overlord on one of the routes has a group, by its last records.
func (f *Finder) HasGroup(name string) bool {
	return slices.ContainsFunc(f.ListSites(), func(via string) bool { return f.Directory.FindRecords(via).HasGroup(name) })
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
