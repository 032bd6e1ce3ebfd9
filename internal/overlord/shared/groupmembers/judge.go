package groupmembers

import (
	"context"
	"errors"
	"slices"

	"dominion/internal/machine/label"
	"dominion/internal/machine/where"
	"dominion/internal/text/nameset"
)

// Condition is a condition with all that is known for it beside the records.
type Condition struct {
	*where.Expr
	// Verdicts has the answers of the machines' own overlords, by Via.
	Verdicts map[string]Verdicts
	// Groups has each machine's groups, as far as the condition reads them.
	Groups map[string][]string
	// InUnknownGroups has the machines that may be in more of these groups, and InUnconfirmedGroups those that may have
	// joined one since their site last spoke.
	InUnknownGroups, InUnconfirmedGroups nameset.Set
}

// Outcome sorts the machines that a condition does not plainly leave out. Each list is sorted.
type Outcome struct {
	Fit     []string
	Lacking []string // Lacking has the machines that lack a label or a fact, as they might in a flat fleet.
	Unknown []string // Unknown has those for which a site's word is missing.
	// Unconfirmed has those that do not fit by the last records of a silent site. They may be in Lacking too.
	Unconfirmed []string
	// TooCostly has those of Unknown for which the condition has passed its limit.
	TooCostly []string
}

// Judge evaluates a condition for the machines of a route.
func (f *Finder) Judge(ctx context.Context, c Condition, r Route) (out Outcome) {
	words := f.Directory.ListWords(r.Via)
	isStale := f.isStale(r, words)
	answer, hasAnswer := c.Verdicts[r.Via]
	sieve := c.NewSieve()

	for _, name := range r.Machines {
		if f.lacksLabelsAbove(c.Expr, name) {
			out.Unknown = append(out.Unknown, name)
			continue
		}
		if hasAnswer && !c.InUnknownGroups.Has(name) {
			out.add(name, nameset.Contains(answer.Fit, name), nameset.Contains(answer.Unjudged, name))
			continue
		}

		own := f.findLabelsHere(name)
		below, isKnown := words.FindLabels(name)
		m := where.Machine{Name: name, Groups: c.Groups[name], Elsewhere: true}
		if isStale || !isKnown {
			if v := judgeByOwnData(ctx, sieve, c, m, own); v.Lacks == nil {
				out.add(name, v.Matches, false)
				continue
			}
		}

		m.Labels = label.Merge(below, own)
		m.AreLabelsUnknown = !isKnown && !c.IsSettledBy(own)
		m.AreGroupsUnknown = c.InUnknownGroups.Has(name)
		v := judgeMachine(ctx, sieve, m)
		lacksRecord := m.AreLabelsUnknown || m.AreGroupsUnknown
		needsSite := c.TrustsMachine() || lacksRecord
		isUndecided := v.Lacks != nil && (needsSite || ctx.Err() != nil)
		mayBeExcluded := v.Matches && isStale && c.HasExclusion()
		switch {
		case errors.Is(v.Lacks, where.ErrTooCostly):
			out.Unknown = append(out.Unknown, name)
			out.TooCostly = append(out.TooCostly, name)
		case isUndecided, mayBeExcluded:
			out.Unknown = append(out.Unknown, name)
		case isStale && !v.Matches:
			out.Unconfirmed = append(out.Unconfirmed, name)
			out.add(name, false, v.Lacks != nil)
		default:
			out.add(name, v.Matches, v.Lacks != nil)
		}
	}
	return out
}

// ListVetoed returns the machines that a condition excludes on a second route.
func (f *Finder) ListVetoed(ctx context.Context, c Condition) nameset.Set {
	var vetoed []string
	for _, r := range f.Routes {
		if r.IsSecond && c.HasExclusion() {
			out := f.Judge(ctx, c, r)
			spared := nameset.Sort(slices.Concat(out.Fit, out.Lacking, out.Unknown))
			vetoed = append(vetoed, nameset.Subtract(r.Machines, spared)...)
		}
	}
	return nameset.Of(vetoed...)
}

func (o *Outcome) add(name string, fits, lacks bool) {
	switch {
	case lacks:
		o.Lacking = append(o.Lacking, name)
	case fits:
		o.Fit = append(o.Fit, name)
	}
}

// judgeByOwnData evaluates a condition without any word of a site. Its verdict lacks something unless this overlord's
// own data settle it.
func judgeByOwnData(ctx context.Context, sieve *where.Sieve, c Condition, m where.Machine, own label.Set) where.Verdict {
	uses, readsAll := c.Labels()
	testsMissingKey := slices.ContainsFunc(uses, func(u where.LabelUse) bool { return u.Optional && own[u.Key] == "" })

	m.Labels = own
	m.AreLabelsUnknown = readsAll || testsMissingKey // Reading a missing key fails by itself.
	m.AreGroupsUnknown = c.InUnknownGroups.Has(m.Name) || c.InUnconfirmedGroups.Has(m.Name)
	return judgeMachine(ctx, sieve, m)
}

func judgeMachine(ctx context.Context, sieve *where.Sieve, m where.Machine) where.Verdict {
	v, err := sieve.Judge(ctx, m)
	if err != nil {
		return where.Verdict{Lacks: err}
	}
	return v
}
