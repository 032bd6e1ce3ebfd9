package policy

import (
	"slices"

	"dominion/internal/machine/label"
	"dominion/internal/machine/partial"
	"dominion/internal/machine/where"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
)

// A line allows a machine below a sub-overlord only if it does so twice: by this overlord's own labels and groups, and
// with those of the sub-overlords added. So a sub-overlord can take a right away, but never give one.

// Sites is what sub-overlords have last said of some machines.
type Sites interface {
	// ListMachines returns those of the machines that are below a sub-overlord, sorted.
	ListMachines() []string
	// FindGroup completes the members that this overlord's own data give a group.
	FindGroup(name string, own []string) partial.Group
	// VisitLabels calls visit once for each route of each machine. If isComplete is false, a record is missing, and
	// labels has only those of this overlord.
	VisitLabels(visit func(machine string, labels label.Set, isComplete bool))
}

// WithSites returns a copy that lets sub-overlords take rights away. find must not wait.
func (p *Policy) WithSites(find func(machines []string) Sites) *Policy {
	out := *p
	out.findSites = find
	return &out
}

// ReadsSites reports whether the labels or groups of a sub-overlord can change a decision.
func (p *Policy) ReadsSites() bool { return p != nil && p.readsSites }

func (l *line) namesGroups() bool { return l.targets != nil && l.targets.UsesGroups() }

func (l *line) readsLabels() bool { return l.when != nil && len(l.when.Labels) > 0 }

// labelTest reports whether a line's condition holds for some labels.
type labelTest func(labels map[string]string) bool

// objections has the machines for which a line does not hold with the sites' word, or may not.
type objections struct {
	excluded, unknown nameset.Set
}

// removeFrom returns the machines without objection: all as they came, or some that are sorted.
func (o objections) removeFrom(machines []string) []string {
	if o.excluded.Len()+o.unknown.Len() == 0 {
		return machines
	}
	return nameset.Of(machines...).Without(o.excluded).Without(o.unknown).List()
}

// findObjections evaluates a line with the sites' word. If holds is nil, it ignores the line's condition.
func (p *Policy) findObjections(l *line, machines []string, holds labelTest) objections {
	testsLabels := holds != nil && l.readsLabels()
	dependsOnSites := testsLabels || l.namesGroups()
	if p.findSites == nil || !dependsOnSites || len(machines) == 0 {
		return objections{}
	}
	sites := p.findSites(machines)
	below := nameset.Of(sites.ListMachines()...)
	if below.Len() == 0 {
		return objections{}
	}

	result := p.matchTargets(l, sites, below)
	if testsLabels {
		result = result.Intersect(matchLabels(l.when, sites, below, holds))
	}
	return objections{excluded: below.Without(result.ListPossible()), unknown: result.Unknown}
}

func (p *Policy) matchTargets(l *line, sites Sites, below nameset.Set) partial.Result {
	groups := make(map[string]partial.Group)
	for _, name := range l.targets.Groups() {
		own, exists := p.groupsAmong(below.List())(name)
		if !exists {
			return partial.Result{}
		}
		groups[name] = sites.FindGroup(name, own)
	}

	result, err := partial.Resolve(l.targets, below.List(), groups)
	if err != nil {
		return partial.Result{}
	}
	return result
}

// matchLabels needs the condition to hold on every route of a machine.
func matchLabels(when *where.CallCondition, sites Sites, below nameset.Set, holds labelTest) partial.Result {
	var failing, undecided []string
	outcomes := make(map[string]bool)
	sites.VisitLabels(func(machine string, labels label.Set, isComplete bool) {
		isMissing := func(key string) bool { return labels[key] == "" }
		if !isComplete && slices.ContainsFunc(when.Labels, isMissing) {
			undecided = append(undecided, machine)
			return
		}

		if labels == nil {
			labels = label.Set{} // Nil would stand for labels that are not known.
		}
		class := when.ClassOf(labels)
		if _, isJudged := outcomes[class]; !isJudged {
			outcomes[class] = holds(labels)
		}
		if !outcomes[class] {
			failing = append(failing, machine)
		}
	})

	possible := below.Without(nameset.Of(failing...))
	in := possible.Without(nameset.Of(undecided...))
	return partial.Result{In: in, Unknown: possible.Without(in)}
}

// checkWithSites is findObjections for a whole line.
func (e *evaluation) checkWithSites(l *line, machines []string) objections {
	if l.when == nil || (e.Timeless && l.when.ReadsTime) {
		return e.findObjections(l, machines, nil)
	}
	return e.findObjections(l, machines, func(labels map[string]string) bool {
		holds, _ := e.judge(l.when, labels)
		return holds
	})
}

// ListAllowedOnlyBySites returns those of some denied machines that a line would allow if the labels and groups of
// sub-overlords could give a right.
func (p *Policy) ListAllowedOnlyBySites(r Request, c Call, denied []string) (allowed nameset.Set) {
	if !p.ReadsSites() || p.findSites == nil || !withinLimit(r.Who.Name, c.Method) {
		return allowed
	}

	e := p.newEvaluation(r, c)
	below := p.findSites(denied).ListMachines()
	for _, l := range p.findOpen(r, c) {
		needsOnlyGroups := l.namesGroups() && l.when == nil
		if needsOnlyGroups || l.readsLabels() {
			allowed = allowed.With(e.checkWithSites(l, below).removeFrom(below)...)
		}
	}
	return allowed
}

// ExplainSites returns a clause to append to a refusal, or "". It names only the machines of a view.
func (d Decision) ExplainSites(view *View) (clause string) {
	if excluded := view.Select(Names, d.Excluded.List()); len(excluded) > 0 {
		clause += "; the labels or groups of a sub-overlord exclude " + phrase.ReadableNames(excluded)
	}
	if unknown := view.AllowUnknown().Select(Names, d.Unknown.List()); len(unknown) > 0 {
		clause += "; it is not known whether the labels or groups of a sub-overlord exclude " +
			phrase.ReadableNames(unknown)
	}
	return clause
}
