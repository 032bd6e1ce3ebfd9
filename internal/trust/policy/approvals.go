package policy

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"dominion/internal/machine/where"
	"dominion/internal/text/input"
	"dominion/target"
)

// MaxApprovals is the most that a line may ask for.
const MaxApprovals = 8

// approvalKeys has the keys that only the lines of a roster have.
var approvalKeys = []string{"approvals", "approvers", "emergency"}

// rosterKeys has the keys of a line in a roster.
var rosterKeys = slices.Concat([]string{"operators", "teams", "methods", "targets", "when"}, approvalKeys)

// Members is all that the lines of a roster may name.
type Members struct {
	People []string            // They are sorted.
	Teams  map[string][]string // Each team is sorted.
	Groups map[string]*target.Expr
}

// SubjectOf returns a person with her teams.
func (m *Members) SubjectOf(name string) Subject {
	who := Subject{Name: name}
	for team, people := range m.Teams {
		if _, is := slices.BinarySearch(people, name); is {
			who.Teams = append(who.Teams, team)
		}
	}
	return who
}

// FindGroup is a LiveGroups.
func (m *Members) FindGroup(name string, among []string) ([]string, bool) {
	e := m.Groups[name]
	if e == nil {
		return nil, false
	}
	found, _ := e.Resolve(target.Env{Known: among}) // Only a group within it could fail.
	return found.Names, true
}

// ParseRoster reads the lines of a roster. Every error wraps ErrPolicy.
// Its conditions cannot use CEL's string functions or version(), because agents of every version must read them.
func ParseRoster(lines []*yaml.Node, m *Members) (*Policy, error) {
	p := &Policy{members: m, live: m.FindGroup, group: func(string) ([]string, bool) { return nil, false }}
	language := sync.OnceValue(where.NewRosterCalls)
	for _, n := range lines {
		l, err := parseLine(n, rosterKeys, language)
		if err != nil {
			return nil, err
		}
		if mistake := l.findMistakeInRoster(m); mistake != "" {
			return nil, wrong(n, mistake)
		}
		p.add(l)
	}
	return p, p.RefuseAdmin()
}

func (l *line) setRosterKey(name, text string) (err error) {
	switch name {
	case "approvals":
		if l.approvals, err = strconv.Atoi(text); err != nil || l.approvals < 0 || l.approvals > MaxApprovals {
			return fmt.Errorf("expected a number from 0 to %d", MaxApprovals)
		}
	case "approvers":
		if l.approvers = input.List(strings.ToLower(text)); len(l.approvers) == 0 {
			return errors.New("expected a list of teams or people")
		}
	case "emergency":
		l.isEmergency, err = input.Bool(text)
	}
	return err
}

func (l *line) findMistakeInRoster(m *Members) string {
	for i, name := range slices.Concat(l.teams, l.approvers) {
		_, isTeam := m.Teams[name]
		if _, isPerson := slices.BinarySearch(m.People, name); !isTeam && (!isPerson || i < len(l.teams)) {
			if i >= len(l.teams) {
				return fmt.Sprintf("approvers lists %.70q, which is not a team or person in the roster", name)
			}
			return fmt.Sprintf("the roster has no team %.70q", name)
		}
	}
	for _, group := range l.targets.Groups() {
		if m.Groups[group] == nil {
			return fmt.Sprintf("the roster has no group @%s; a roster cannot use the overlord's groups", group)
		}
	}
	switch {
	case strings.Contains(strings.ToLower(l.written["methods"]), ReadOnly):
		return "use " + ReadOnlyInRoster + " instead of " + ReadOnly + ", which older agents cannot read"
	case l.when != nil && len(l.when.Labels) > 0:
		return "a roster cannot use labels in a condition, because the overlord can forge them; use one of the " +
			"roster's groups"
	case l.approvers != nil && l.approvals == 0:
		return "the key approvers also requires the key approvals, such as approvals: 1"
	case l.isEmergency && l.approvals > 0:
		return "an emergency line cannot require approvals"
	}
	return ""
}

// selectApprovers returns those of some people whose approval counts for a line.
func (p *Policy) selectApprovers(l *line, author string, people []string) (counted []string) {
	for _, person := range people {
		names := func(approver string) bool {
			_, is := slices.BinarySearch(p.members.Teams[approver], person)
			return is || approver == person
		}
		if person != author && (l.approvers == nil || slices.ContainsFunc(l.approvers, names)) {
			counted = append(counted, person)
		}
	}
	return counted
}

// isClosed reports whether a request lacks the approvals or the emergency of a line.
func (p *Policy) isClosed(l *line, r Request) bool {
	return l.isEmergency && !r.IsEmergency ||
		l.approvals > 0 && len(p.selectApprovers(l, r.Who.Name, r.Approvers)) < l.approvals
}

// FindApprovers returns who could approve a call on some of the machines, and a sentence part for each such line.
func (p *Policy) FindApprovers(r Request, c Call, machines []string) (people, wanted []string) {
	r.Approvers = p.members.People
	for _, l := range p.findCovering(r.Who, c.Method) {
		alone := *p
		if alone.lines = []line{*l}; l.approvals == 0 || alone.Decide(r, c, machines).Allowed == nil {
			continue
		}
		people = append(people, p.selectApprovers(l, r.Who.Name, r.Approvers)...)
		text := map[bool]string{true: "1 approval", false: fmt.Sprint(l.approvals, " approvals")}[l.approvals == 1]
		if l.approvers != nil {
			text += " from " + strings.Join(l.approvers, " or ")
		}
		wanted = append(wanted, fmt.Sprintf("%s (line %d)", text, l.number))
	}
	return people, wanted
}

// HasApprovals reports whether a line asks for any.
func (p *Policy) HasApprovals() bool {
	return slices.ContainsFunc(p.lines, func(l line) bool { return l.approvals > 0 })
}

// HasEmergencies reports whether a roster's policy has a line for emergencies.
func HasEmergencies(p *Policy) bool {
	return slices.ContainsFunc(p.lines, func(l line) bool { return l.isEmergency })
}

// AssumeConditions returns a copy in which the condition of each line with approvals holds.
func (p *Policy) AssumeConditions() *Policy {
	out := *p
	out.lines = slices.Clone(p.lines)
	for i := range out.lines {
		if out.lines[i].approvals > 0 {
			out.lines[i].when = nil
		}
	}
	return &out
}
