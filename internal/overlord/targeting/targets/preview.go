package targets

import (
	"context"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/text/preview"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// GroupPreview answers the previews of groups.
type GroupPreview struct{ Resolver *Resolver }

// PreviewSetGroup implements PreviewServiceHandler.
func (p GroupPreview) PreviewSetGroup(
	ctx context.Context, r *apipb.SetGroupRequest,
) (*apipb.PreviewGroupResponse, error) {
	tr, view := p.Resolver, caller.ViewOf(ctx)
	req, err := tr.admitGroupRequest(ctx, r)
	if err != nil {
		return nil, err
	}
	plan, err := tr.Storage.PlanGroup(ctx, req.GroupChange)
	if err != nil {
		return nil, err
	}

	next, outcome := &store.Group{Name: req.Name}, new(apipb.SetGroupResponse)
	if req.live != nil {
		next, plan.Listed = &req.live.Group, nil
		if plan.After, err = p.tryLiveGroup(ctx, req.live); err != nil {
			return nil, err
		}
		outcome.ByLabels = req.live.ByLabels()
	}
	if next.Where != "" {
		outcome.Hints = tr.hintAtLabels(ctx, req.live.Condition)
	}
	atSites, err := tr.checkMembersAtSites(ctx, caller.Header(ctx), req, true)
	if err != nil {
		return nil, err
	}
	outcome.Hints = append(outcome.Hints, atSites...)
	if view.HasAll(policy.Names) {
		outcome.Unknown = target.Fold(req.unknown)
	}
	seen := view.Select(policy.Names, plan.After)
	outcome.Group = &apipb.Group{
		Name: req.Name, Members: target.Fold(seen), Count: uint64(len(seen)), Live: next.Live, Where: next.Where,
	}

	changes, err := p.compareGroups(ctx, plan, next)
	if err != nil {
		return nil, err
	}
	outcome.Unchanged = !preview.Changes(changes)
	return &apipb.PreviewGroupResponse{Preview: changes, Outcome: outcome}, nil
}

// tryLiveGroup makes the checks of setLiveGroup, and returns the members that the caller may know.
func (p GroupPreview) tryLiveGroup(ctx context.Context, g *storage.LiveGroup) ([]string, error) {
	if err := checkLiveSize(g); err != nil {
		return nil, err
	}
	nodes, err := p.Resolver.Storage.ListPrimaryNodes(ctx, g.Name)
	if err != nil {
		return nil, err
	} else if len(nodes) > 0 {
		return nil, storage.ErrPrimaryGroup(g.Name, nodes[0])
	}
	return p.listVisibleMembers(ctx, g)
}

// listVisibleMembers leaves hidden machines out before it evaluates a condition, which would tell their facts.
func (p GroupPreview) listVisibleMembers(ctx context.Context, g *storage.LiveGroup) ([]string, error) {
	needed := policy.Names
	if g.Where != "" {
		needed = policy.Facts
	}
	view := caller.ViewOf(ctx)
	members, _, err := p.Resolver.judgeGroup(ctx, g, view.Select(needed, p.Resolver.listReached()))
	if err != nil {
		return nil, err
	}
	return view.Select(needed, p.Resolver.askForOwnGroup(ctx, g, members)), nil
}

// PreviewDeleteGroup implements PreviewServiceHandler.
func (p GroupPreview) PreviewDeleteGroup(ctx context.Context, r *apipb.DeleteGroupRequest) (*apipb.Preview, error) {
	if _, err := p.Resolver.access.Admit(ctx, policy.GroupsDelete, r.Name); err != nil {
		return nil, err
	}
	if err := p.Resolver.checkGroupAtSites(ctx, caller.Header(ctx), r.Name, true); err != nil {
		return nil, err
	}
	old, members, err := p.Resolver.Storage.FindGroup(ctx, r.Name)
	if err != nil {
		return nil, err
	} else if old == nil {
		return nil, storage.ErrNoGroup(r.Name)
	}

	changes, err := p.compareGroups(ctx, storage.GroupPlan{Old: old, Before: members}, nil)
	if err != nil {
		return nil, err
	}
	return changes, nil
}

// compareGroups describes a plan. next is nil if the group would be deleted.
func (p GroupPreview) compareGroups(
	ctx context.Context, plan storage.GroupPlan, next *store.Group,
) (_ *apipb.Preview, err error) {
	view := caller.ViewOf(ctx)
	out := preview.Compare(listGroupFields(plan.Old, view.HasAll(policy.Facts)), listGroupFields(next, true))
	if plan.Old != nil && plan.Old.Live != "" {
		if !preview.Changes(out) {
			return out, nil
		}
		if cached := p.Resolver.Storage.LiveGroup(plan.Old.Name); cached != nil {
			if plan.Before, err = p.listVisibleMembers(ctx, cached); err != nil {
				return nil, err
			}
		}
	}

	before, after := nameset.Sort(plan.Before), nameset.Sort(plan.After)
	lost, gained := nameset.Subtract(before, after), nameset.Subtract(after, before)
	if len(lost)+len(gained) > 0 {
		preview.AddDifference(out, &apipb.SettingDifference{
			Field: "members", Before: foldVisible(view, lost), After: foldVisible(view, gained),
		})
	}
	if len(plan.Listed) > 0 {
		preview.AddDifference(out, &apipb.SettingDifference{
			Field: "members regardless of their primary group", After: foldVisible(view, plan.Listed),
		})
	}
	return out, nil
}

// listGroupFields returns nil for a nil group. The definition of a dynamic group may name hidden machines.
func listGroupFields(g *store.Group, showsDefinition bool) []preview.Field {
	switch {
	case g == nil:
		return nil
	case g.Live == "":
		return []preview.Field{{Name: "kind", Value: "static"}}
	}

	hidden := ""
	if !showsDefinition {
		hidden = "(hidden)"
	}
	return []preview.Field{
		{Name: "kind", Value: "dynamic"},
		{Name: "target", Value: g.Live, Shown: hidden},
		{Name: "where", Value: g.Where, Shown: hidden},
	}
}

// foldVisible folds some sorted machines, and says if the caller may not know all of them.
func foldVisible(view *policy.View, machines []string) string {
	seen := view.Select(policy.Names, slices.Clone(machines))
	if len(seen) == len(machines) {
		return target.Fold(seen)
	}
	return strings.TrimPrefix(target.Fold(seen)+" and hidden machines", " and ")
}
