package simtest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"dominion/internal/minion"
)

// topName is the top overlord in a layout.
const topName = "top"

// layout describes machines and what their overlords say of them. It can be built as a tree or as a flat fleet.
type layout struct {
	sites    []string          // sites lists the sub-overlords, each after its parent.
	machines []string          // machines lists the other machines.
	parent   map[string]string // parent has the overlord of each site and machine.
	tier     map[string]string // tier has facts.site.tier, which some machines lack.
	token    map[string]string // token has the label that a machine's token gives it.

	labels, maintenances []entry
	groups               []groupEntry

	agents map[string]*agent // agents has the machines of the fleet that was built last.
}

// entry is a label or a maintenance that one overlord gives a machine.
type entry struct{ at, machine, value string }

// groupEntry is a group at one overlord. It is dynamic if it has a condition.
type groupEntry struct {
	at, name, where string
	members         []string
}

var (
	groupNames = []string{"prod", "chosen", "gold", "pool", "local", "near", "fast"}
	someLabels = []string{"env=prod", "env=prod", "env=test", "rack=a", "rack=b"}

	labelConditions = []string{
		`labels.env == "prod"`, `labels.env != "prod"`, `!has(labels.env)`, `has(labels.rack)`,
		`!(has(labels.env) && labels.env == "test")`, `has(labels.env) && !has(labels.rack)`,
	}
	factConditions = []string{
		`facts.site.tier == "gold"`, `!(facts.site.tier == "gold")`,
		`facts.site.tier == "iron" || has(labels.rack)`, `facts.site.tier == "gold" && !has(labels.rack)`,
	}
)

func draw[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

// drawSome returns about half of some names, and at least one.
func drawSome(random *rand.Rand, from []string) []string {
	certain := draw(random, from)
	return slices.DeleteFunc(slices.Clone(from), func(name string) bool {
		return name != certain && random.IntN(2) == 0
	})
}

// drawLayout returns a random tree of up to three levels, in which each overlord has a machine.
func drawLayout(random *rand.Rand) *layout {
	l := &layout{
		sites: []string{"site1", "site2", "site3"}, tier: make(map[string]string), token: make(map[string]string),
		parent: map[string]string{
			"site1": topName, "site2": draw(random, []string{topName, topName, "site1"}),
			"site3": draw(random, []string{topName, "site1", "site1", "site1"}),
		},
	}

	overlords := append([]string{topName}, l.sites...)
	for i := range 9 {
		name := fmt.Sprint([]string{"web", "db"}[i%2], i+1)
		l.machines = append(l.machines, name)
		l.parent[name] = draw(random, overlords)
		if i < len(overlords) {
			l.parent[name] = overlords[i]
		}
		l.tier[name] = draw(random, []string{"gold", "gold", "iron", "iron", ""})
		l.token[name] = draw(random, []string{"env=prod", "env=test", ""})
	}

	for _, name := range slices.Concat(l.machines, l.sites) {
		for _, at := range l.listAbove(name) {
			if random.IntN(5) < 2 {
				l.labels = append(l.labels, entry{at: at, machine: name, value: draw(random, someLabels)})
			}
		}
	}
	for _, i := range random.Perm(len(l.machines))[:2] {
		name := l.machines[i]
		l.maintenances = append(l.maintenances, entry{at: draw(random, l.listAbove(name)), machine: name})
	}
	l.drawGroups(random)
	return l
}

func (l *layout) drawGroups(random *rand.Rand) {
	dynamic := func(at, name, where string) groupEntry {
		return groupEntry{at: at, name: name, where: where, members: l.listBelow(at)}
	}
	static := func(at, name string) groupEntry {
		return groupEntry{at: at, name: name, members: drawSome(random, l.listBelow(at))}
	}

	l.groups = []groupEntry{
		dynamic(topName, "prod", labelConditions[0]),
		dynamic(topName, "chosen", draw(random, labelConditions[1:])),
		dynamic(topName, "gold", draw(random, factConditions)),
		dynamic(draw(random, l.sites), "near", draw(random, labelConditions)),
		dynamic(draw(random, l.sites), "fast", draw(random, factConditions)),
		static(draw(random, l.sites), "local"),
		{at: topName, name: "pool", members: []string{draw(random, l.machines)}},
	}
	for _, at := range drawSome(random, l.sites) {
		l.groups = append(l.groups, static(at, "pool"))
	}
}

// listAbove returns the overlords of a machine, from its own to the top.
func (l *layout) listAbove(name string) (overlords []string) {
	for at := l.parent[name]; at != ""; at = l.parent[at] {
		overlords = append(overlords, at)
	}
	return overlords
}

// listBelow returns the machines at all levels below an overlord.
func (l *layout) listBelow(at string) []string {
	return slices.DeleteFunc(slices.Concat(l.machines, l.sites), func(name string) bool {
		return !slices.Contains(l.listAbove(name), at)
	})
}

// String implements fmt.Stringer.
func (l *layout) String() string {
	return fmt.Sprintf("overlords: %v\nfacts.site.tier: %v\ntokens: %v\nlabels: %v\ngroups: %v\nmaintenances: %v",
		l.parent, l.tier, l.token, l.labels, l.groups, l.maintenances)
}

// enableProvisioning lets the overlord have nodes. Call it before start.
func (s *site) enableProvisioning() {
	s.config.Provision.Enabled = true
	s.config.Provision.Listen = s.root.host.Address(51237)
}

// subLikeTop is sub for an overlord with the top's keys for presence and provisioning.
// A ledger records it under its name.
func (s *site) subLikeTop(name string) *site {
	s.t.Helper()
	low := newSite(s.t, s.bubble, name, name+"-*")
	low.top = cmp.Or(s.top, s)
	c, above := &low.config, s.config
	c.State = low.path(name)
	c.Parent, c.Pin, c.Presence = s.Address, s.Pin, above.Presence
	c.Token = low.top.root.do("token create --role overlord --name " + name).word()
	low.root.state, low.root.host = c.State, s.bubble.Host(c.State)
	if above.Provision.Enabled {
		low.enableProvisioning()
	}

	low.start(0)
	s.Until(name+" is connected", func() bool { return s.machine(name).GetConnected() })
	return low
}

// enrolWith starts a machine with the fact site.tier, and with a label from its token. Both may be empty.
func (s *site) enrolWith(name, tier, label string) *agent {
	s.t.Helper()
	flags := "--name " + name
	if label != "" {
		flags += " --label " + label
	}
	cfg := minion.Config{
		TokenFile: s.createPool(s.root, flags).file, FactsDir: s.makeDir(name + ".facts"),
		ModulesDir: s.makeDir(name + ".modules"), ModulesPush: true,
		Confd: minion.Confd{Listen: "off"}, // A candidate would open a real socket.
	}
	if tier != "" {
		s.write(name+".facts/tier", tier)
	}

	a := s.minionWith(name, cfg)
	s.Until(name+" is connected", func() bool { return s.machine(name).GetConnected() })
	return a
}

// build starts the machines below a running top. In a flat fleet, a plain machine stands in for each sub-overlord,
// and the top is told all that the sites would be told. It returns the overlords by name.
func (l *layout) build(top *site, isTree bool) map[string]*site {
	overlords := map[string]*site{topName: top}
	for _, name := range l.sites {
		if isTree {
			overlords[name] = overlords[l.parent[name]].subLikeTop(name)
		} else {
			overlords[name] = top
			top.enrolWith(name, "", "")
		}
	}
	l.agents = make(map[string]*agent)
	for _, name := range l.machines {
		l.agents[name] = overlords[l.parent[name]].enrolWith(name, l.tier[name], l.token[name])
	}
	top.bubble.Settle()

	// The labels of a machine are listed from its own overlord upwards. So in a flat fleet the last one wins. A tree
	// gets them in reverse, and the highest one must win all the same.
	labels := slices.Clone(l.labels)
	if isTree {
		slices.Reverse(labels)
	}
	for _, e := range labels {
		overlords[e.at].root.do("label set", e.machine, e.value)
	}

	has := make(map[string]bool)
	for _, g := range l.groups {
		root, members := overlords[g.at].root, strings.Join(g.members, ",")
		switch {
		case g.where != "" && (isTree || g.at == topName):
			root.do("group set --dynamic", g.name, "*", "--where", g.where)
		case g.where != "":
			withLaterNames := strings.Join(g.members, "*,") + "*" // A rename adds a digit.
			root.do("group set --dynamic", g.name, withLaterNames, "--where", g.where)
		case has[g.name] && !isTree:
			root.do("group add", g.name, members)
		default:
			root.do("group set", g.name, members)
		}
		has[g.name] = true
	}

	for _, e := range l.maintenances {
		overlords[e.at].root.do("maintenance set --until 23:00 --reason repair", e.machine)
	}
	top.bubble.Settle()
	return overlords
}

// selection is a target with the flags that narrow it.
type selection struct {
	target  string
	filters []string
}

var excludesByGroup = regexp.MustCompile(`(!|-x )@`)

// omitSites returns a target without the hosts of the sites.
func omitSites(target string) string { return strings.ReplaceAll(target, ",", "&[wd]*,") + "&[wd]*" }

func drawSelection(random *rand.Rand) selection {
	term := func() string {
		group := "@" + draw(random, groupNames)
		return draw(random, []string{"web*", "db*", "*[1-5]", group, group, group, group, group + ":web*"})
	}

	s := selection{target: draw(random, []string{"*", term()})}
	for range random.IntN(3) {
		s.target += draw(random, []string{"!", "!", "&", ","}) + term()
	}
	if random.IntN(4) == 0 {
		s.filters = append(s.filters, "-x", term())
	}
	if excludesByGroup.MatchString(s.target + " " + strings.Join(s.filters, " ")) {
		s.target = omitSites(s.target) // A tree would leave out some of their hosts.
	}
	if random.IntN(2) == 0 {
		isMember := fmt.Sprintf("%q in groups", draw(random, groupNames))
		s.filters = append(s.filters, "--where", draw(random, []string{
			draw(random, labelConditions), draw(random, factConditions), isMember, "!(" + isMember + ")",
		}))
	}
	return s
}
