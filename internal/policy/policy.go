// Package policy decides which operator may call which method on which
// machine. A policy is a YAML list of allow lines. A call that no line allows
// is denied:
//
//   - {operators: "alice", methods: "*", targets: "*"}
//   - {operators: "web-*", methods: "service.*,test.*", targets: "web*!web-db1"}
//   - {operators: "bob", methods: "cert.*,token.create", targets: "*"}
//
// Each line has exactly three keys, all strings:
//
//	operators  patterns of operator names (target.Glob), separated by commas
//	methods    patterns of whole method names, likewise
//	targets    an expression (target.Parse)
//
// Administrative actions ("cert.sign", "groups.set") concern the fleet and no
// machine: a line allows them only when its targets are exactly "*". Methods
// of operator, overlord, cert and token admit others to the fleet. A line allows them
// only by a pattern that begins with that word, so "*" does not.
//
// A line whose targets name a group (@web) applies only where groups are
// known, at the overlord (WithGroups). A minion does not know them, and there
// such a line allows nothing.
package policy

import (
	"slices"
	"strings"

	"dominion/target"
)

// guarded lists method prefixes, as whole words, that a pattern must spell out to match.
var guarded = []string{"audit.redact", "cert", "cluster.key", "operator", "overlord", "token"}

// spelledOut lists the actions that came after policies with their guarded prefix were written. Such a policy must
// not gain them, so the prefix is not enough.
var spelledOut = []string{AlertsSet.Name, Maintenance.Name, Schedules.Name}

// Policy is a checked policy file. A nil *Policy stands for a missing file and allows everything. A Policy
// is immutable and safe for concurrent use.
type Policy struct {
	lines  []line
	digest string                                        // of the text
	why    string                                        // see DenyAll
	group  func(name string) (members []string, ok bool) // nil: groups are not known
	live   LiveGroups                                    // nil: no group is live
}

// line is one allow rule.
type line struct {
	number    int    // in the file
	who       string // operators, as written
	operators target.Pattern
	methods   []method
	targets   *target.Expr
	all       bool // targets is "*"
}

// method is one alternative of a line's methods.
type method struct {
	text    string // lower case
	pattern target.Pattern
}

// WithGroups returns a copy of the policy that can resolve groups. The function returns a group's members,
// and whether the group exists. It must not block for long, and must be safe for concurrent use.
func (p *Policy) WithGroups(group func(name string) (members []string, ok bool)) *Policy {
	if p == nil {
		return nil
	}
	out := *p
	out.group, out.live = group, nil
	return &out
}

// Allow reports whether operator (a name without its role) may call a method on
// a machine; an empty machine stands for an administrative action.
func (p *Policy) Allow(operator, method, machine string) bool {
	if !withinLimit(operator, method) {
		return false
	}
	if p == nil {
		return true
	}
	if machine != "" {
		return len(p.AllowAll(operator, method, []string{machine})) == 0
	}
	return slices.ContainsFunc(p.lines, func(l line) bool { return l.all && l.covers(operator, method) })
}

// Somewhere reports whether operator may call a method on some machine.
func (p *Policy) Somewhere(operator, method string) bool {
	if !withinLimit(operator, method) {
		return false
	}
	return p == nil || slices.ContainsFunc(p.lines, func(l line) bool { return l.covers(operator, method) })
}

// AllowAll returns, in order, the machines on which operator may not call a method, or nil. The machines
// must be valid names in lower case.
func (p *Policy) AllowAll(operator, method string, machines []string) (denied []string) {
	if !withinLimit(operator, method) {
		return machines
	}
	if p == nil || len(machines) == 0 {
		return nil
	}
	allowed := make(map[string]bool)
	for i := range p.lines {
		l := &p.lines[i]
		if !l.covers(operator, method) {
			continue
		}
		if l.all {
			return nil
		}
		for _, m := range p.among(l.targets, machines) {
			allowed[m] = true
		}
	}
	for _, m := range machines {
		if !allowed[m] {
			denied = append(denied, m)
		}
	}
	return denied
}

// AllowEach is AllowAll for several methods. It stops at the first that is denied anywhere.
func (p *Policy) AllowEach(operator string, methods, machines []string) (method string, denied []string) {
	for _, method := range methods {
		if denied := p.AllowAll(operator, method, machines); len(denied) > 0 {
			return method, denied
		}
	}
	return "", nil
}

// among returns the machines that e names. It returns none if e names any unknown group.
func (p *Policy) among(e *target.Expr, machines []string) []string {
	if len(machines) == 1 && !e.UsesGroups() {
		if e.Matches(machines[0]) {
			return machines
		}
		return nil
	}
	r, err := e.Resolve(target.Env{Known: machines, Group: p.groupsAmong(machines)})
	if err != nil {
		return nil
	}
	return r.Names
}

func (l *line) covers(operator, name string) bool {
	return l.operators.Match(operator) && l.coversMethod(name)
}

func (l *line) coversMethod(name string) bool {
	return slices.ContainsFunc(l.methods, func(m method) bool { return m.covers(name) })
}

func (m method) covers(name string) bool {
	return m.pattern.Match(name) && strings.HasPrefix(m.text, guardOf(name))
}

// guardOf returns the prefix that a pattern must spell out to match a name, or "".
func guardOf(name string) string {
	if at := slices.Index(spelledOut, strings.ToLower(name)); at >= 0 {
		return spelledOut[at]
	}
	for _, g := range guarded {
		if strings.HasPrefix(strings.ToLower(name)+".", g+".") {
			return g
		}
	}
	return ""
}

// LiveGroups returns the machines of among that are in a live group, or false for another group.
type LiveGroups func(name string, among []string) (members []string, ok bool)

// WithLiveGroups adds groups whose members are found at each use.
func (p *Policy) WithLiveGroups(live LiveGroups) *Policy {
	out := *p
	out.live = live
	return &out
}

// groupsAmong returns a group resolver that matches live groups against only these machines.
func (p *Policy) groupsAmong(machines []string) func(string) ([]string, bool) {
	if p.live == nil {
		return p.group
	}
	return func(name string) ([]string, bool) {
		if members, ok := p.live(name, machines); ok {
			return members, true
		}
		return p.group(name)
	}
}
