// Package policy decides which operator may call which method on which
// machine. A policy is a YAML list of allow lines. A call that no line allows
// is denied:
//
//   - {operators: "alice", methods: "*", targets: "*"}
//   - {operators: "web-*", methods: "service.*,test.*", targets: "web*!web-db1"}
//   - {operators: "bob", methods: "cert.*,token.create", targets: "*"}
//
// The keys of a line are all strings:
//
//	operators      patterns of operator names (target.Glob), separated by commas
//	teams          names of teams, in the place of operators
//	methods        patterns of whole method names, @read-only or @admin
//	read           facts, jobs, outputs or *; see View
//	targets        an expression (target.Parse)
//	when           a condition (where.Calls)
//	login          the longest login by single sign-on
//	roster         required or approvals; see RosterRequired
//	at             names of sub-overlords; see Policy.Place
//	team, members  these two put operators into a team
//
// Administrative actions ("cert.sign", "groups.set") concern the fleet and no
// machine: a line allows them only when its targets are exactly "*". Methods
// of operator, overlord, cert and token admit others to the fleet. A line allows them
// only by a pattern that begins with that word, so "*" does not. @admin includes them.
//
// A line whose targets name a group (@web) applies only where groups are
// known, at the overlord (WithGroups). A minion does not know them, and there
// such a line allows nothing.
package policy

import (
	"slices"
	"strings"
	"time"

	"dominion/internal/machine/label"
	"dominion/internal/machine/where"
	"dominion/internal/text/nameset"
	"dominion/module"
	"dominion/target"
)

// guarded lists method prefixes, as whole words, that a pattern must spell out to match.
var guarded = []string{"audit.redact", "cert", "cluster.key", "operator", "overlord", "token"}

// spelledOut lists the actions that came after policies with their guarded prefix were written. Such a policy must
// not gain them, so the prefix is not enough.
var spelledOut = []string{
	AlertsSet.Name, Maintenance.Name, Schedules.Name, ShowPolicy.Name, BeginRoster.Name, CloseEvents.Name,
}

// Policy is a checked policy file. A nil *Policy stands for the lack of a policy and allows everything. A Policy
// is immutable and safe for concurrent use.
type Policy struct {
	lines  []line
	text   []byte                                        // of the file
	digest string                                        // of the text
	why    string                                        // see DenyAll and And
	also   *Policy                                       // see And
	group  func(name string) (members []string, ok bool) // nil: groups are not known
	live   LiveGroups                                    // nil: no group is live

	teams      []line // These lines give teams their members.
	misread    error  // See Misread.
	readsTime  bool
	readsSites bool
	findSites  func(machines []string) Sites // It is nil on a machine.
	schemas    func(method string) []module.Schema
	labels     func(machine string) label.Set // It is nil on a machine.
	members    *Members                       // It is nil outside a roster.
	findRoster func() *Policy                 // It is nil on a machine.

	listHosts func() nameset.Set // It is nil on a machine.
	place     []string           // See Place.
	owner     string             // See Place.
}

// line is one entry of the file.
type line struct {
	number    int               // in the file
	written   map[string]string // It has the text of each key.
	operators people
	teams     []string
	methods   []method
	looks     bool         // Its methods include @read-only.
	isAdmin   bool         // isAdmin reports whether the methods include @admin.
	targets   *target.Expr // It is nil in a line with login or team.
	all       bool         // targets is "*"
	when      *where.CallCondition
	read      Reading
	implied   Reading // implied is what its methods would show anyway.
	login     time.Duration
	roster    string
	at        []string // It is nil if the line counts everywhere.

	methodsText, targetsText string // They are from written. Each request reads them for each line.

	// Only a roster's lines have the rest.
	approvals   int
	approvers   []string // They are teams or people. Nil stands for everybody.
	isEmergency bool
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

// WithSchemas returns a copy that can decode arguments. versions returns all versions of a method.
func (p *Policy) WithSchemas(versions func(method string) []module.Schema) *Policy {
	if p == nil {
		return nil
	}
	out := *p
	out.schemas = versions
	return &out
}

// WithLabels returns a copy whose conditions can read labels.
func (p *Policy) WithLabels(of func(machine string) label.Set) *Policy {
	out := *p
	out.labels = of
	return &out
}

// HideLabels returns a copy of a bound policy for which some sorted machines have no labels.
func (p *Policy) HideLabels(hidden []string) *Policy {
	if p == nil || p.labels == nil {
		return p
	}
	out := p.WithLabels(func(machine string) label.Set {
		if nameset.Contains(hidden, machine) {
			return nil
		}
		return p.labels(machine)
	})
	out.also = p.also.HideLabels(hidden)
	return out
}

// Allow reports whether an operator has a right now, on a machine or Anywhere, whatever the arguments.
func (p *Policy) Allow(who Subject, method, machine string) bool {
	return len(p.AllowAll(who, method, []string{machine})) == 0
}

// AllowAll returns, in order, the machines for which Allow is false.
func (p *Policy) AllowAll(who Subject, method string, machines []string) (denied []string) {
	return p.Decide(Request{Who: who, At: time.Now()}, Call{Method: method}, machines).Denied
}

// Somewhere reports whether an operator may call a method on some machine, under some condition.
func (p *Policy) Somewhere(who Subject, method string) bool {
	if p == nil {
		return withinLimit(who.Name, method)
	}
	return len(p.findCovering(who, method)) > 0 && p.also.Somewhere(who, method)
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

func (l *line) coversMethod(name string) bool {
	return l.isAdmin || slices.ContainsFunc(l.methods, func(m method) bool { return m.covers(name) })
}

func (m method) covers(name string) bool {
	if IsNamedInFull(name) && m.text != name && !m.pattern.Match(RunsAnything) {
		return false
	}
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
