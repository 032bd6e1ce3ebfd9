package groupmembers

import (
	"context"
	"maps"
	"slices"

	"dominion/internal/machine/label"
	"dominion/internal/machine/partial"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/target"
)

// Two kinds of marks are neither this overlord's nor those of a route below it. Those from above count in full, but are
// unknown for a machine that the copy lacks. Asides can remove a machine from a target, and never add it.

func (f *Finder) lacksLabelsAbove(c *where.Expr, name string) bool {
	if f.Directory.Copy == nil || !c.ReadsLabels() {
		return false
	}
	_, isKnown := f.Directory.FindAbove(name)
	return !isKnown
}

// listUnrecorded returns the machines whose marks from above are not known.
func (f *Finder) listUnrecorded() []string {
	return slices.DeleteFunc(slices.Clone(f.Machines), func(name string) bool {
		_, isKnown := f.Directory.FindAbove(name)
		return isKnown
	})
}

// ListDoubtful returns those of some own machines for which a condition needs marks that are not known. Judge takes
// them as a route without a Via.
func (f *Finder) ListDoubtful(c Condition, machines []string) []string {
	if !f.Directory.HasForeignMarks() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(machines), func(name string) bool {
		return !c.InUnknownGroups.Has(name) && !f.lacksLabelsAbove(c.Expr, name)
	})
}

func (f *Finder) listAsideMembers(group string) []string {
	isMember := func(m session.Marks) bool { return nameset.Contains(m.Groups, group) }
	return slices.DeleteFunc(slices.Clone(f.Machines), func(name string) bool {
		return !slices.ContainsFunc(f.Directory.ListAsides(name), isMember)
	})
}

// listOtherLabels returns the labels of a machine as each author of an aside would have them, if they differ.
func (f *Finder) listOtherLabels(name string) (sets []label.Set) {
	asides := f.Directory.ListAsides(name)
	if len(asides) == 0 {
		return nil
	}

	own := f.FindLabels(name)
	all := own
	for _, m := range asides {
		all = label.Merge(all, m.Labels)
	}
	for _, m := range asides {
		if set := label.Merge(all, m.Labels); len(m.Labels) > 0 && !maps.Equal(set, own) {
			sets = append(sets, set)
		}
	}
	return sets
}

// AsideOutcome has the machines by what a condition says of their other labels. A machine can be in several lists.
type AsideOutcome struct {
	Fit, Unfit, Undecided []string
}

// JudgeAsides evaluates a condition for those of some machines whose asides change a label that it reads.
func (f *Finder) JudgeAsides(ctx context.Context, c Condition, machines []string) (out AsideOutcome) {
	if !f.Directory.HasForeignMarks() || !c.ReadsLabels() {
		return out
	}

	uses, readsAll := c.Labels()
	sieve := c.NewSieve()
	for _, name := range machines {
		for _, labels := range f.listOtherLabels(name) {
			own := f.FindLabels(name)
			differs := func(u where.LabelUse) bool { return labels[u.Key] != own[u.Key] }
			if !readsAll && !slices.ContainsFunc(uses, differs) {
				continue
			}

			v := judgeMachine(ctx, sieve, where.Machine{Name: name, Labels: labels, Groups: c.Groups[name], Elsewhere: true})
			switch {
			case v.Matches:
				out.Fit = append(out.Fit, name)
			case v.Lacks == nil:
				out.Unfit = append(out.Unfit, name)
			case c.TrustsMachine():
				out.Undecided = append(out.Undecided, name)
			}
		}
	}
	return out
}

// applyForeignLabels corrects the members of a dynamic group by the labels that their judges have lacked.
func (f *Finder) applyForeignLabels(ctx context.Context, g *storage.LiveGroup, group partial.Group) partial.Group {
	readsLabels := g.Invalid == nil && g.Condition != nil && g.Condition.ReadsLabels()
	if !f.Directory.HasForeignMarks() || !readsLabels {
		return group
	}

	named, _ := g.Expr.Resolve(target.Env{Known: f.Machines}) // It names no group.
	unrecorded := nameset.Of(f.listUnrecorded()...).Intersect(nameset.Of(named.Names...)).List()
	group.Members = nameset.Subtract(group.Members, unrecorded)
	group.Unknown = append(group.Unknown, unrecorded...)

	other := f.JudgeAsides(ctx, Condition{Expr: g.Condition}, named.Names)
	group.Disputed = append(group.Disputed, other.Fit...)
	group.Unconfirmed = append(group.Unconfirmed, other.Undecided...)
	if g.Condition.HasExclusion() {
		group = dispute(group, nameset.Of(slices.Concat(other.Unfit, other.Undecided)...))
	}
	return group
}
