package targets

import (
	"context"
	"slices"

	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// evaluateGroup returns the present members of a live group among some machines. undecided has those that are no
// members only because their facts are at another overlord, or their packages are not known. Both lists are sorted,
// and the caller must not change them.
func (tr *Resolver) evaluateGroup(
	ctx context.Context, g *storage.LiveGroup, among []string,
) (members, undecided []string, _ error) {
	kept, err := tr.updateMembers(ctx, g)
	if err != nil {
		return nil, nil, err
	}
	if slices.Equal(among, kept.Judged) {
		return kept.Fit, kept.Undecided, nil
	}

	// An event, a label or an old map may name machines that do not exist.
	among = nameset.Of(among...).List()
	members, undecided, err = tr.judgeGroup(ctx, g, diffNames(among, intersectNames(among, kept.Judged)))
	members = nameset.Sort(append(members, intersectNames(among, kept.Fit)...))
	return members, nameset.Sort(append(undecided, intersectNames(among, kept.Undecided)...)), err
}

// updateMembers judges the machines that have changed since a group's last use, and publishes the result.
//
// It reads the versions before the data, so a change during the call is judged again by the next one. Concurrent calls
// need no lock, because each result is right for its own versions.
func (tr *Resolver) updateMembers(ctx context.Context, g *storage.LiveGroup) (*storage.LiveMembers, error) {
	old := g.Kept.Load()
	changed, version, isComplete := tr.Storage.DB.ChangedMachines.ListSince(old.Version)
	next := &storage.LiveMembers{Version: version, Own: tr.Fleet.Names(), Judged: tr.Directory.Now().Names.List()}
	if g.Condition != nil {
		// The packages of a cloned name are unknown, and those of an earlier time expire.
		if packages, asOf := g.Condition.Packages(); len(packages) > 0 {
			next.CloneVersion = tr.Fleet.CloneVersion()
			isComplete = isComplete && asOf.IsZero() && next.CloneVersion == old.CloneVersion
		}
	}
	if !isComplete {
		old = new(storage.LiveMembers)
	}

	changed = nameset.Sort(slices.Concat(changed, diffNames(old.Own, next.Own), diffNames(old.Judged, next.Judged)))
	fit, undecided, err := tr.judgeGroup(ctx, g, intersectNames(changed, next.Judged))
	if err != nil {
		return nil, err
	}

	next.Fit, next.Undecided = replaceNames(old.Fit, changed, fit), replaceNames(old.Undecided, changed, undecided)
	g.Kept.Store(next)
	return next, nil
}

// judgeGroup is evaluateGroup without the kept members.
func (tr *Resolver) judgeGroup(
	ctx context.Context, g *storage.LiveGroup, among []string,
) (members, undecided []string, _ error) {
	if g.Invalid != nil || len(among) == 0 {
		return nil, nil, g.Invalid
	}
	res, err := g.Expr.Resolve(target.Env{Known: among})
	if err != nil || g.Where == "" {
		return res.Names, nil, err
	}

	v, err := tr.Judge(ctx, g.Condition, res.Names, nil, nil)
	if packages, _ := g.Condition.Packages(); len(packages) > 0 {
		undecided = v.Unjudged
	} else if !g.ByLabels() { // A machine that lacks a label or a fact is plainly no member.
		undecided = nameset.Subtract(v.Unjudged, tr.Fleet.Names())
	}
	return v.Fit, nameset.Sort(slices.Concat(undecided, v.TooCostly)), err
}

// intersectNames returns those of some names that a set has. Here and below, all lists are sorted.
func intersectNames(names, set []string) (both []string) {
	at, has := 0, false
	for _, name := range names {
		if at, has = target.Seek(set, name, at); has {
			both = append(both, name)
		}
	}
	return both
}

// diffNames returns the names that only one of two sets has. That is a itself if b is empty.
func diffNames(a, b []string) (either []string) {
	if len(b) == 0 {
		return a
	}
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0] == b[0]:
			a, b = a[1:], b[1:]
		case a[0] < b[0]:
			either, a = append(either, a[0]), a[1:]
		default:
			either, b = append(either, b[0]), b[1:]
		}
	}
	return slices.Clip(slices.Concat(either, a, b))
}

// replaceNames returns a set that has, of the judged names, only those that fit. It copies only for a change.
func replaceNames(set, judged, fit []string) []string {
	joinedOrLeft := diffNames(intersectNames(judged, set), fit)
	return diffNames(set, joinedOrLeft)
}
