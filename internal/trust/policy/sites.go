package policy

import (
	"slices"

	"dominion/internal/machine/label"
	"dominion/internal/machine/partial"
	"dominion/internal/machine/where"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
)

// In a tree, a line allows a machine only if it does so twice: by the labels and groups of the policy's owner, and by
// those of all overlords. So another overlord can take a right away, but never give one.

// Sites is what all overlords have last said of some machines.
type Sites interface {
	// ListMachines returns those of the machines of which another overlord can say something, sorted.
	ListMachines() []string
	// FindGroup returns those of them that are in any overlord's group of a name.
	FindGroup(name string) partial.Group
	// VisitLabels calls visit once for each route of each machine. If isComplete is false, a record is missing, and
	// labels has only those that it cannot override.
	VisitLabels(visit func(machine string, labels label.Set, isComplete bool))
}

// WithSites returns a copy that lets sub-overlords take rights away. find must not wait.
func (p *Policy) WithSites(find func(machines []string) Sites) *Policy {
	out := *p
	out.findSites = find
	if p.also != nil {
		out.also = p.also.WithSites(find)
	}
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
		if _, exists := p.groupsAmong(nil)(name); !exists {
			return partial.Result{}
		}
		groups[name] = sites.FindGroup(name)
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
		clause += "; the labels or groups of another overlord exclude " + phrase.ReadableNames(excluded)
	}
	if unknown := view.AllowUnknown().Select(Names, d.Unknown.List()); len(unknown) > 0 {
		clause += "; it is not known whether the labels or groups of another overlord exclude " +
			phrase.ReadableNames(unknown)
	}
	if hosts := view.Select(Names, d.Hosts.List()); len(hosts) > 0 {
		clause += "; " + HostRule + ": " + phrase.ReadableNames(hosts)
	}
	return clause
}
