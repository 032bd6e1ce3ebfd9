package targets

import (
	"context"
	"errors"
	"path"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/machine/partial"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/groupsource"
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

// findTreeGroup returns a group as a target finds it, with sorted lists.
func (s *selector) findTreeGroup(ctx context.Context, name string) partial.Group {
	group := s.findGroup(ctx, name)
	members := nameset.Of(group.Members...)
	return partial.Group{Members: members.List(), Unknown: nameset.Of(group.Unknown...).Without(members).List()}
}

// gatherAll is gather for every static and dynamic group, whose names it returns.
func (s *selector) gatherAll(ctx context.Context) ([]string, error) {
	s.findRoutes()
	isSilent := func(via string) bool {
		hops := s.finder.Directory.ListWords(via)
		return s.finder.IsSilent[hops[0].Site]
	}
	s.refreshRecords(ctx, slices.DeleteFunc(s.finder.ListSites(), isSilent))

	names := s.listAllGroups()
	if err := s.findOwnMembers(ctx, names); err != nil {
		return nil, err
	}
	s.askForGroupConditions(ctx, s.listDynamicGroups(names))
	return names, s.finishQuestions(ctx)
}

// ListMembers returns the members of every group among some sorted machines. If coversTree is true, it asks the
// sub-overlords, but only those that are usable. isUsable may be nil.
func (tr *Resolver) ListMembers(
	ctx context.Context, among []string, coversTree bool, isUsable func(hop string) bool,
) (map[string][]string, error) {
	if !coversTree || len(tr.Fleet.Subs()) == 0 {
		return tr.AllGroups(ctx, among)
	}

	s, err := tr.newTreeSelector(ctx, among, isUsable)
	if err != nil {
		return nil, err
	}
	names, err := s.gatherAll(ctx)
	all := make(map[string][]string, len(names))
	for _, name := range names {
		all[name] = s.findTreeGroup(ctx, name).Members
	}
	return all, err
}

// listTreeGroups answers a request that covers the tree. It returns all groups if name is empty.
func (tr *Resolver) listTreeGroups(ctx context.Context, name string) (*apipb.GroupsResponse, error) {
	s, err := tr.newTreeSelector(ctx, tr.Directory.Now().Names.List(), nil)
	if err != nil {
		return nil, err
	}
	names := []string{name}
	if name == "" {
		names, err = s.gatherAll(ctx)
	} else {
		err = s.gather(ctx, names, nil)
	}
	if err != nil {
		return nil, err
	}
	if _, exists := s.findNamedMembers(name); name != "" && !exists {
		return nil, storage.ErrNoGroup(name)
	}

	out := &apipb.GroupsResponse{Coverage: &apipb.Coverage{Silent: target.Fold(s.main.silent())}}
	isVisible := FindVisible(ctx, s.Index)
	for _, name := range names {
		found := s.findTreeGroup(ctx, name)
		g := tr.groupPB(name, found.Members)
		g.Undecided = target.Fold(s.view.Select(policy.Names, found.Unknown))
		_, isHere := s.own[name]
		g.OnlyAtSites = !isHere
		s.addSites(g, isVisible)
		out.Groups = append(out.Groups, g)
	}
	return out, nil
}

// addSites names the sub-overlords that have a group. A group that only one of them has gets its definition.
func (s *selector) addSites(g *apipb.Group, isVisible func(string) bool) {
	var definition *storage.LiveGroup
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
	return nameset.Of(s.finder.CompleteOwnGroup(ctx, g, own).Members...).List()
}

// AskForLabels returns the labels that some machines have now, from all overlords on their routes.
func (tr *Resolver) AskForLabels(ctx context.Context, names []string) map[string]label.Set {
	all := make(map[string]label.Set, len(names))
	for _, name := range names {
		all[name] = tr.Storage.Labels.Of(name)
	}

	f := groupmembers.NewFinder(tr.Directory.Now(), tr.Storage, names)
	f.Routes = slices.DeleteFunc(f.Routes, func(r groupmembers.Route) bool { return r.IsSecond })
	tr.Records.Refresh(ctx, f.ListSites())
	f.Directory = tr.Directory.Last()
	f.VisitLabels(func(machine string, labels label.Set, _ bool) { all[machine] = labels })
	return all
}

// HasGroup reports whether a static or dynamic group exists here, or at any overlord below.
func (tr *Resolver) HasGroup(name string) bool {
	if _, isStatic := tr.Storage.Group(name); isStatic || tr.Storage.LiveGroup(name) != nil {
		return true
	}
	d := tr.Directory.Last()
	isAtSite := func(via string) bool { return d.FindRecords(via).HasGroup(name) }
	return slices.ContainsFunc(d.ListSites(), isAtSite)
}

// FindByRecords returns a group's members among some sorted machines, for rules, alerts and searches. It follows the
// last records, and asks nobody. The error is that of FindMembers.
func (tr *Resolver) FindByRecords(ctx context.Context, name string, among []string) (partial.Group, error) {
	own, _, err := tr.FindMembers(ctx, name, among)
	isOnlyAtSites := errors.Is(err, groupsource.ErrNoGroup) && tr.HasGroup(name)
	if err != nil && !isOnlyAtSites {
		return partial.Group{}, err
	}

	f := groupmembers.NewFinder(tr.Directory.Last(), tr.Storage, among)
	group := f.CompleteOwnGroup(ctx, tr.Storage.LiveGroup(name), own)
	group.Add(f.FindGroupOfSites(ctx, name))

	// A missing record withdraws nothing.
	unknown := nameset.Of(group.Unknown...)
	members := unknown.Intersect(nameset.Of(own...)).With(group.Members...)
	return partial.Group{Members: members.List(), Unknown: unknown.Without(members).List()}, nil
}

// FindOrAsk is FindByRecords, but asks the sub-overlords about the machines that the records leave unknown.
func (tr *Resolver) FindOrAsk(ctx context.Context, name string, among []string) (partial.Group, error) {
	group, err := tr.FindByRecords(ctx, name, among)
	if err != nil || len(group.Unknown) == 0 {
		return group, err
	}

	s, err := tr.newTreeSelector(ctx, group.Unknown, nil)
	if err == nil {
		err = s.gather(ctx, []string{name}, nil)
	}
	if err != nil {
		return partial.Group{}, err
	}
	asked := s.findTreeGroup(ctx, name)
	return partial.Group{Members: nameset.Of(group.Members...).With(asked.Members...).List(), Unknown: asked.Unknown}, nil
}

// LookupInTree is Lookup for the machines at all levels.
func (tr *Resolver) LookupInTree(ctx context.Context, names []string) (Groups, error) {
	if len(tr.Fleet.Subs()) == 0 || len(names) == 0 {
		return tr.Lookup(ctx, names)
	}

	s, err := tr.newTreeSelector(ctx, tr.Directory.Now().Names.List(), nil)
	if err == nil {
		err = s.gather(ctx, names, nil)
	}
	if err != nil {
		return Groups{}, err
	}
	out := Groups{members: make(map[string][]string), unknown: make(map[string][]string), view: s.view}
	for _, name := range names {
		if _, exists := s.findNamedMembers(name); !exists {
			continue
		}
		found := s.findTreeGroup(ctx, name)
		out.members[name] = found.Members
		if len(found.Unknown) > 0 {
			out.unknown[name] = found.Unknown
		}
	}
	return out, nil
}

// MatchByRecords returns those of some sorted machines that the caller may know, and that a target may match by the
// last records. It asks nobody, and takes a missing group for an empty one.
func (tr *Resolver) MatchByRecords(ctx context.Context, e *target.Expr, among []string) nameset.Set {
	known := caller.ViewOf(ctx).Select(policy.Names, among)
	groups := make(map[string]partial.Group)
	if e.UsesGroups() {
		f := groupmembers.NewFinder(tr.Directory.Last(), tr.Storage, known)
		for _, name := range e.Groups() {
			own, isFixed := tr.Storage.Group(name)
			if !isFixed {
				own, _ = tr.Storage.TrustedMembers(name, known)
			}
			group := f.CompleteOwnGroup(ctx, tr.Storage.LiveGroup(name), own)
			group.Add(f.FindGroupOfSites(ctx, name))
			groups[name] = group
		}
	}
	found, _ := partial.Resolve(e, known, groups) // The stored groups have only valid names.
	return found.ListPossible()
}

// MatchBelow is MatchByRecords for the machines below sub-overlords.
func (tr *Resolver) MatchBelow(ctx context.Context, e *target.Expr) nameset.Set {
	if len(tr.Fleet.Subs()) == 0 {
		return nameset.Set{}
	}
	d := tr.Directory.Last()
	return nameset.Of(slices.DeleteFunc(slices.Clone(tr.MatchByRecords(ctx, e, d.Names.List()).List()), d.IsOwn)...)
}

// OmitMembersBelow takes those unknown names out of a selection that only a group has named, and that belong to
// machines below sub-overlords. It returns them. That is for views, in which a dynamic group leaves them out too.
func (tr *Resolver) OmitMembersBelow(q query, found *Selection) nameset.Set {
	d := tr.Directory.Last()
	if !slices.ContainsFunc(found.Unknown, d.IsBelow) || q.Narrow {
		return nameset.Set{}
	}

	e, _ := ParseTarget(q.Target, "") // The selection comes from it.
	spelled, _ := e.Resolve(target.Env{Group: func(string) ([]string, bool) { return nil, true }})
	unknown := nameset.Of(found.Unknown...)
	found.Unknown = slices.DeleteFunc(slices.Clone(found.Unknown), func(name string) bool {
		return d.IsBelow(name) && !nameset.Contains(spelled.Unknown, name)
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
