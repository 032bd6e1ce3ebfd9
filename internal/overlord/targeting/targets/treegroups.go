package targets

import (
	"context"
	"path"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// newTreeSelector returns a selector for some sorted machines of the directory. isUsable may be nil.
func (tr *Resolver) newTreeSelector(ctx context.Context, among []string, isUsable func(string) bool) (*selector, error) {
	routes, err := tr.Directory.Now().Live()
	if err != nil {
		return nil, err
	}
	if isUsable == nil {
		isUsable = tr.IsConnected
	}
	scope := Scope{Index: routes.Index, Barred: routes.Barred.List(), IsUsable: isUsable}
	return tr.newSelector(ctx, scope, append([]string{}, among...)), nil
}

// listTreeGroups answers a request that covers the tree. It returns all groups if name is empty.
func (tr *Resolver) listTreeGroups(ctx context.Context, name string) (*apipb.GroupsResponse, error) {
	s, names, err := tr.gatherGroups(ctx, GroupQuery{Names: []string{name}, All: name == "", Freshness: ByAsking})
	if err != nil {
		return nil, err
	}
	if _, exists := s.findNamedMembers(name); name != "" && !exists {
		return nil, storage.ErrNoGroup(name)
	}

	out := &apipb.GroupsResponse{Coverage: &apipb.Coverage{Silent: target.Fold(s.main.silent())}}
	isVisible := func(string) bool { return true }
	if s.Index != nil {
		isVisible = FindVisible(ctx, s.Index)
	}
	for _, name := range names {
		if _, exists := s.findNamedMembers(name); !exists {
			continue
		}
		found := s.findVisibleGroup(ctx, name)
		g := tr.groupPB(name, found.Members)
		g.Undecided = target.Fold(found.Unknown)
		g.OnlyAtSites = !slices.ContainsFunc(s.definitions[name], func(d groupmembers.Definition) bool { return !d.IsAbove })
		s.addSites(g, isVisible)
		out.Groups = append(out.Groups, g)
	}
	return out, nil
}

// addSites names the other overlords that have a group. A group that only one of them has gets its definition.
func (s *selector) addSites(g *apipb.Group, isVisible func(string) bool) {
	var definition *storage.LiveGroup
	for _, l := range s.finder.Directory.Copy.ListLevels() {
		if _, exists := l.Groups[g.Name]; exists {
			g.Sites = append(g.Sites, l.Name)
			definition = l.LiveGroup(g.Name)
		}
	}
	for _, via := range s.finder.Directory.ListSites() {
		records := s.finder.Directory.FindRecords(via)
		if records.HasGroup(g.Name) && isVisible(path.Base(via)) {
			g.Sites = append(g.Sites, path.Base(via))
			definition = records.FindDynamicGroup(g.Name)
		}
	}

	g.Sites = nameset.Sort(g.Sites)
	if g.OnlyAtSites && len(g.Sites) == 1 && definition != nil {
		g.Live = definition.Live
		g.Where = definition.Where
	}
}

// askForOwnGroup returns the members of a dynamic group in the whole tree. own has its members by this overlord's own
// data.
func (tr *Resolver) askForOwnGroup(ctx context.Context, g *storage.LiveGroup, own []string) []string {
	hasCondition := g != nil && g.Condition != nil
	if !hasCondition || len(tr.Fleet.Subs()) == 0 {
		return own
	}

	s, err := tr.newTreeSelector(ctx, tr.listReached(), nil)
	if err != nil { // Each order reports a tree without routes.
		return own
	}
	s.findRoutes()
	s.refreshRecords(ctx, s.finder.ListSites())
	s.askForGroupConditions(ctx, []*storage.LiveGroup{g})
	return nameset.Of(s.finder.CompleteDefinition(ctx, groupmembers.Definition{Dynamic: g, Members: own}).Members...).List()
}

// AskForLabels returns the labels that some machines have now, from all overlords on their routes.
func (tr *Resolver) AskForLabels(ctx context.Context, names []string) map[string]label.Set {
	f := groupmembers.NewFinder(tr.Directory.Now(), tr.Storage, names)
	f.Routes = slices.DeleteFunc(f.Routes, func(r groupmembers.Route) bool { return r.IsSecond })
	tr.Records.Refresh(ctx, f.ListSites())
	f.Directory = tr.Directory.Last()

	all := make(map[string]label.Set, len(names))
	for _, name := range names {
		all[name] = f.FindLabels(name)
	}
	return all
}

// OmitMembersBelow takes those unknown names out of a selection that only a group has named, and that belong to
// machines below sub-overlords. It returns them. That is for views, in which a dynamic group leaves them out too.
func (tr *Resolver) OmitMembersBelow(q query, found *Selection) nameset.Set {
	d := tr.Directory.Last()
	if !slices.ContainsFunc(found.Unknown, d.IsBelow) || q.Narrow {
		return nameset.Set{}
	}

	e, _ := ParseTarget(q.Target, "") // The selection comes from it.
	spelled := policy.ListSpelled(e)
	unknown := nameset.Of(found.Unknown...)
	found.Unknown = slices.DeleteFunc(slices.Clone(found.Unknown), func(name string) bool {
		return d.IsBelow(name) && !spelled.Has(name)
	})
	return unknown.Without(nameset.Of(found.Unknown...))
}

// DescribeLeftOut names the sub-overlords whose entries a list of this overlord's own ones leaves out.
func (tr *Resolver) DescribeLeftOut(ctx context.Context) *apipb.Coverage {
	subs := tr.Directory.Now().ListVisibleSubs(caller.ViewOf(ctx))
	if len(subs) == 0 {
		return nil
	}
	return &apipb.Coverage{LeftOut: target.Fold(subs)}
}
