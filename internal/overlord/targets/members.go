package targets

import (
	"context"
	"slices"

	"dominion/internal/overlord/storage"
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
	members, undecided, err = tr.judgeGroup(ctx, g, filterNames(among, kept.Judged, outside))
	members = nameset.Sort(append(members, filterNames(among, kept.Fit, inside)...))
	return members, nameset.Sort(append(undecided, filterNames(among, kept.Undecided, inside)...)), err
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
	fit, undecided, err := tr.judgeGroup(ctx, g, filterNames(changed, next.Judged, inside))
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
	return v.Fit, undecided, err
}

const inside, outside = true, false

// filterNames returns the names that are inside or outside a set. Here and below, all arguments are sorted.
func filterNames(names, set []string, side bool) (out []string) {
	at, isInside := 0, false
	for _, name := range names {
		if at, isInside = target.Seek(set, name, at); isInside == side {
			out = append(out, name)
		}
	}
	return out
}

// diffNames returns the names that only one of two sets has.
func diffNames(a, b []string) []string {
	if slices.Equal(a, b) {
		return nil
	}
	return append(filterNames(a, b, outside), filterNames(b, a, outside)...)
}

// replaceNames returns a set that has, of the judged names, only those that fit. It copies only for a change.
func replaceNames(set, judged, fit []string) []string {
	if slices.Equal(filterNames(judged, set, inside), fit) {
		return set
	}
	return slices.Clip(nameset.Sort(append(filterNames(set, judged, outside), fit...)))
}
