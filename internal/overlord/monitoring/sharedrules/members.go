package sharedrules

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"dominion/internal/minion/rules"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/target"
)

// members returns a document's machines, sorted: its group's local members and those the parent names.
func (k *Keeper) members(ctx context.Context, d rules.Opened) ([]string, error) {
	if d.Group == rules.Everybody {
		return k.Fleet.Names(), nil
	}
	members, err := k.findMembers(ctx, d.Group, k.Fleet.Names())

	dynamic, failed := k.judgeParentsGroup(ctx, d.Signed.Dynamic)
	if failed != nil {
		return nil, failed
	}
	members = slices.Concat(members, selectNamedByParent(d, k.Fleet.Names()), dynamic)
	return slices.Sorted(slices.Values(members)), err
}

// findMembers returns the sorted members of a group among some sorted machines, by the last records. A missing record
// withdraws nothing. For an unknown group the error is groupsource.ErrNoGroup.
func (k *Keeper) findMembers(ctx context.Context, name string, among []string) ([]string, error) {
	groups, err := k.targets.FindGroups(ctx, targets.GroupQuery{Names: []string{name}, Among: append([]string{}, among...)})
	group, exists := groups[name]
	if !exists {
		return nil, cmp.Or(err, groupsource.ErrNoGroup)
	}
	byOwnLabels, _ := storage.TrustedMembers(k.Storage, name, group.Unknown)
	return nameset.Of(group.Members...).With(byOwnLabels...).List(), nil
}

// selectNamedByParent returns the known machines that are in the parent's group of an inherited document.
func selectNamedByParent(d rules.Opened, known []string) []string {
	e, err := target.Parse(d.Signed.Members)
	if err != nil {
		return nil
	}
	above, _ := e.Resolve(target.Env{Known: known}) // empty if the expression names a group
	return above.Names
}

func compileParentsGroup(g *rules.DynamicGroup) *storage.LiveGroup {
	return directory.CompileGroup("", session.GroupDefinition{Target: g.Target, Where: g.Where})
}

// judgeParentsGroup returns this overlord's own members of a group from above, which may be nil. An invalid one has none.
func (k *Keeper) judgeParentsGroup(ctx context.Context, g *rules.DynamicGroup) ([]string, error) {
	if g == nil {
		return nil, nil
	}
	group := compileParentsGroup(g)
	above, err := targets.UnfoldLabels(g.Labels)
	if err != nil || group.Invalid != nil || group.Condition == nil {
		k.Log.Warn("the parent sent rules with an invalid group", "error", errors.Join(err, group.Invalid))
		return nil, nil
	}

	named, _ := group.Expr.Resolve(target.Env{Known: k.Fleet.Names()}) // It names no group.
	verdicts, err := k.targets.Judge(ctx, group.Condition, named.Names, nil, above)
	return verdicts.Fit, err
}

// groupBelow tells the sub-overlords which machines a document is for.
type groupBelow struct {
	members string              // members is a target, and the same for all sub-overlords.
	further map[string][]string // further has the members that only the sites' word gives, by direct sub-overlord.
	dynamic *rules.DynamicGroup
}

// describeTo returns a document as a direct sub-overlord gets it.
func (g groupBelow) describeTo(sub string, d rules.Signed) rules.Signed {
	d.Members = strings.Trim(g.members+","+target.Fold(g.further[sub]), ",")
	d.Dynamic = g.dynamic
	return d
}

// findGroupBelow follows the last records of the sub-overlords. A condition on facts goes down to them instead.
func (k *Keeper) findGroupBelow(ctx context.Context, d rules.Opened) groupBelow {
	out := groupBelow{members: d.Signed.Members, dynamic: k.passConditionDown(d)}
	if out.members != "" || d.Group == rules.Everybody {
		return out
	}

	tree := k.Directory.Last()
	live := k.Storage.LiveGroup(d.Group)
	named, _ := k.Storage.Group(d.Group)
	var found []string
	if len(tree.ListSites()) > 0 {
		found, _ = k.findMembers(ctx, d.Group, tree.Names.List()) // A group that is gone has no members.
	}

	switch {
	case live == nil:
		out.members = target.Fold(named)
	case live.Where == "":
		named, _ = storage.TrustedMembers(k.Storage, d.Group, found)
		out.members = live.Expr.String()
	default:
		named, _ = storage.TrustedMembers(k.Storage, d.Group, k.Storage.Labels.Machines())
		isExcluded := func(name string) bool { return tree.IsBelow(name) && !nameset.Contains(found, name) }
		named = slices.DeleteFunc(slices.Clone(named), isExcluded)
		out.members = target.Fold(named)
	}

	out.further = make(map[string][]string)
	for _, name := range nameset.Subtract(found, nameset.Of(named...).List()) {
		for _, m := range tree.Find(name) {
			out.further[m.Branch()] = append(out.further[m.Branch()], name)
		}
	}
	return out
}

// passConditionDown returns nil unless the members of a document's group depend on facts.
func (k *Keeper) passConditionDown(d rules.Opened) *rules.DynamicGroup {
	group := k.Storage.LiveGroup(d.Group)
	var inherited session.Labels
	switch {
	case d.Signed.Dynamic != nil:
		group = compileParentsGroup(d.Signed.Dynamic)
		inherited = d.Signed.Dynamic.Labels
	case group == nil:
		return nil
	}
	if group.Invalid != nil || group.Condition == nil || group.ByLabels() {
		return nil
	}

	above, _ := targets.UnfoldLabels(inherited) // judgeParentsGroup reports the error.
	labels, err := k.targets.FoldLabels(group.Condition, above)
	if err != nil {
		k.Log.Warn("cannot send rules to the group's members below sub-overlords", "group", d.Group, "error", err)
		return nil
	}
	return &rules.DynamicGroup{Target: group.Live, Where: group.Where, Labels: labels}
}
