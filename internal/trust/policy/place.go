package policy

import (
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// In a tree, a line depends on places in two ways. With the key at, it counts only for the requests that are made at
// some sites. And root on a site's host controls all machines below it, so a line must mean that host on purpose.

// HostRule explains Decision.Hosts.
const HostRule = `a policy line covers a sub-overlord's host only by its name, or by "*" without a condition on labels`

// Place returns a copy for the requests that are made at the last overlord of a path. owner names the overlord whose
// policy this is, unless it is that last one.
func (p *Policy) Place(path []string, owner string) *Policy {
	if p == nil {
		return nil
	}
	out := *p
	out.place = path
	out.owner = owner
	out.also = p.also.Place(path, owner)
	return &out
}

func parseSites(text string) (sites []string, _ error) {
	for part := range strings.SplitSeq(text, ",") {
		site, err := call.ParseName(strings.TrimSpace(part))
		if err != nil {
			return nil, fmt.Errorf("expected the names of sub-overlords: %w", err)
		}
		sites = append(sites, site)
	}
	return sites, nil
}

// countsHere reports whether a line counts where the policy decides.
func (p *Policy) countsHere(l *line) bool {
	return l.at == nil || slices.ContainsFunc(l.at, func(site string) bool { return slices.Contains(p.place, site) })
}

// explainPlace returns a clause if a line would cover a method but for its key at.
func (p *Policy) explainPlace(who Subject, method string) string {
	for _, l := range p.findLinesAnywhere(who) {
		if !p.countsHere(l) && l.coversMethod(method) {
			return fmt.Sprintf("; policy line %d counts only for requests at %s; add --overlord with that site's "+
				"address", l.number, strings.Join(l.at, " or "))
		}
	}
	return ""
}

// WithHosts returns a copy that knows the sub-overlords at every level. list must not wait.
func (p *Policy) WithHosts(list func() nameset.Set) *Policy {
	out := *p
	out.listHosts = list
	return &out
}

// listUnknownSites returns the names under a line's key at that no sub-overlord has.
func (p *Policy) listUnknownSites(l *line) []string {
	if p.listHosts == nil || l.at == nil {
		return nil
	}
	return nameset.Of(l.at...).Without(p.listHosts()).List()
}

// findUnnamedHosts returns the sub-overlords that a line does not cover, whatever its target matches.
func (p *Policy) findUnnamedHosts(l *line) nameset.Set {
	coversAll := l.all && !l.readsLabels()
	if p.listHosts == nil || coversAll {
		return nameset.Set{}
	}
	hosts := p.listHosts()
	if hosts.Len() == 0 {
		return hosts
	}
	return hosts.Without(ListSpelled(l.targets))
}

// ListSpelled returns the names that a target has literally or in a range, and not by a pattern or a group.
func ListSpelled(e *target.Expr) nameset.Set {
	noMembers := func(string) ([]string, bool) { return nil, true }
	found, _ := e.Resolve(target.Env{Group: noMembers}) // Only a group could be missing.
	return nameset.Of(found.Unknown...)
}

// ListUncoveredHosts returns those of some sub-overlords on which no line lets an operator call a method, whatever the
// arguments. An empty method stands for any.
func (p *Policy) ListUncoveredHosts(who Subject, method string, hosts nameset.Set) nameset.Set {
	if p == nil {
		return nameset.Set{}
	}
	lines := slices.DeleteFunc(p.findLines(who), func(l *line) bool { return !l.has("methods") })
	if method != "" {
		lines = p.findCovering(who, method)
	}

	uncovered := hosts
	for _, l := range lines {
		covered := nameset.Of(p.selectTargets(l, hosts.List())...).Without(p.findUnnamedHosts(l))
		uncovered = uncovered.Without(covered)
	}
	return uncovered.With(p.also.ListUncoveredHosts(who, method, hosts).List()...)
}
