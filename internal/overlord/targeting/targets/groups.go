package targets

import (
	"context"
	"errors"
	"slices"

	"dominion/call"
	"dominion/internal/machine/partial"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/groupmembers"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Freshness says what a question may cost.
type Freshness int

// The degrees of freshness.
const (
	// ByRecords follows what the sub-overlords have last reported, and never waits for them.
	ByRecords Freshness = iota
	// ByAsking asks the sub-overlords, as an order does.
	ByAsking
)

// GroupQuery asks for the members of groups, by the marks of all overlords.
type GroupQuery struct {
	Names []string
	All   bool // All stands for the names of all static and dynamic groups.
	// Among has the sorted machines in question. Nil stands for those at all levels. A static group may have more.
	Among     []string
	Freshness Freshness
	// IsUsable reports whether a direct sub-overlord can be asked. Nil stands for those with a session.
	IsUsable func(hop string) bool
}

// Groups is the answer to a GroupQuery, as its caller may know it. A group that does not exist has no entry. The
// members and the unknown machines of each group are sorted and distinct.
type Groups map[string]partial.Group

// Get returns the machines that are certainly in a group, and whether it exists.
func (g Groups) Get(name string) ([]string, bool) {
	group, exists := g[name]
	return group.Members, exists
}

// Resolve says of some machines whether they are in a target, out of it, or unknown.
func (g Groups) Resolve(e *target.Expr, machines []string) (partial.Result, error) {
	if _, err := e.Resolve(target.Env{Group: g.Get}); err != nil { // It names a group that does not exist.
		return partial.Result{}, err
	}
	return partial.Resolve(e, machines, g)
}

// ResolveAmong says of some sorted machines that the caller may know whether they are in a target, out of it, or unknown.
func (tr *Resolver) ResolveAmong(
	ctx context.Context, e *target.Expr, machines []string, f Freshness,
) (partial.Result, error) {
	machines = append([]string{}, caller.ViewOf(ctx).Select(policy.Names, machines)...)
	groups, err := tr.FindGroups(ctx, GroupQuery{Names: e.Groups(), Among: machines, Freshness: f})
	if err != nil {
		return partial.Result{}, err
	}
	return groups.Resolve(e, machines)
}

// FindGroups answers a query. A missing group is an error only if it is that of a source, and nobody else can have it.
func (tr *Resolver) FindGroups(ctx context.Context, q GroupQuery) (Groups, error) {
	groups := make(Groups)
	if len(q.Names) == 0 && !q.All {
		return groups, nil
	}
	s, names, err := tr.gatherGroups(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		_, exists := s.findNamedMembers(name)
		if isElsewhere := s.view.HasAll(policy.Names) && tr.HasGroup(name); exists || isElsewhere {
			groups[name] = s.findVisibleGroup(ctx, name)
		}
	}
	return groups, nil
}

// gatherGroups returns a selector that has all for the groups of a query, and their names.
func (tr *Resolver) gatherGroups(ctx context.Context, q GroupQuery) (s *selector, names []string, err error) {
	if q.Among == nil {
		q.Among = tr.listReached()
	}
	asks := q.Freshness == ByAsking && len(tr.Fleet.Subs()) > 0
	if asks {
		if s, err = tr.newTreeSelector(ctx, q.Among, q.IsUsable); err != nil {
			return nil, nil, err
		}
	} else {
		s = tr.newSelector(ctx, Scope{}, append([]string{}, q.Among...))
		s.finder = groupmembers.NewFinder(tr.Directory.Last(), tr.Storage, q.Among)
	}

	switch {
	case asks && q.All:
		names, err = s.gatherAll(ctx)
		return s, names, err
	case asks:
		return s, q.Names, s.gather(ctx, q.Names, nil)
	case q.All:
		q.Names = s.listAllGroups()
	}
	return s, q.Names, s.findDefinitions(ctx, q.Names)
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
	if err := s.findDefinitions(ctx, names); err != nil {
		return nil, err
	}
	s.askForGroupConditions(ctx, s.listDynamicGroups(names))
	return names, s.finishQuestions(ctx)
}

// findVisibleGroup returns a group as a target finds it, in the form of Groups.
func (s *selector) findVisibleGroup(ctx context.Context, name string) partial.Group {
	group := s.findGroup(ctx, name)
	members := nameset.Of(group.Members...)
	group.Members = s.view.Select(policy.Names, members.List())
	group.Unknown = s.view.Select(policy.Names, nameset.Of(group.Unknown...).Without(members).List())
	return group
}

// HasGroup reports whether any overlord that this one knows of has a static or dynamic group.
func (tr *Resolver) HasGroup(name string) bool {
	d := tr.Directory.Last()
	isAtSite := func(via string) bool { return d.FindRecords(via).HasGroup(name) }
	return groupmembers.ListDefinitions(d, tr.Storage, name) != nil || slices.ContainsFunc(d.ListSites(), isAtSite)
}

// findOwnMembers returns the members of this overlord's own group of any kind, which the caller must not change. among
// applies only to a dynamic group. For an unknown group the error wraps groupsource.ErrNoGroup.
func (tr *Resolver) findOwnMembers(ctx context.Context, ref string, among []string) (members []string, err error) {
	if source, group, ok := target.Source(ref); ok {
		members, err = tr.sources.Members(ctx, source, group)
		if err != nil && !errors.Is(err, groupsource.ErrNoGroup) {
			err = call.Errorf(call.Failed, "%v", err)
		}
		return members, err
	}
	if g := tr.Storage.LiveGroup(ref); g != nil {
		members, _, err = tr.evaluateGroup(ctx, g, among)
		return members, err
	}
	members, ok := tr.Storage.Group(ref)
	if !ok {
		err = groupsource.ErrNoGroup
	}
	return members, err
}

// ListOwnGroups returns the groups that were set at this overlord, as it reports them to its parent. It evaluates
// dynamic ones for some sorted machines.
func (tr *Resolver) ListOwnGroups(ctx context.Context, among []string) (all map[string][]string, err error) {
	all = tr.Storage.Groups.Fixed()
	for name, g := range tr.Storage.LiveGroups() {
		if all[name], _, err = tr.evaluateGroup(ctx, g, among); err != nil {
			return nil, err
		}
	}
	return all, nil
}
