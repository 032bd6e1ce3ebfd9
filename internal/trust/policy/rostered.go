package policy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The values of the key roster. Either keeps an operator from gaining a right by leaving the roster.
const (
	// RosterRequired makes a line count only while the roster names its operator and has approvals. Only then does the
	// roster decide on machines that have not adopted it.
	RosterRequired = "required"
	// RosterApprovals also leaves out the methods that some line of the roster lets the operator call alone.
	RosterApprovals = "approvals"
)

// WithRoster returns a copy in which the lines with the key roster can count. find returns the policy of the roster in
// force, or nil.
func (p *Policy) WithRoster(find func() *Policy) *Policy {
	if p == nil {
		return nil
	}
	out := *p
	out.findRoster = find
	return &out
}

func (l *line) setRoster(text string) error {
	if l.roster = text; text != RosterRequired && text != RosterApprovals {
		return fmt.Errorf("expected %s or %s; otherwise omit the key", RosterRequired, RosterApprovals)
	}
	return nil
}

// findRosterGap says why a line's key roster keeps it from allowing a method, or returns "".
func (p *Policy) findRosterGap(l *line, who Subject, method string) string {
	if l.roster == "" {
		return ""
	}
	if p.findRoster == nil {
		return "that key works only on an overlord"
	}

	r := p.findRoster()
	switch {
	case r == nil:
		return "the overlord has no roster"
	case !slices.Contains(r.members.People, who.Name):
		return who.Name + " is not in the roster"
	case !r.HasApprovals():
		return "no roster line requires approvals"
	case l.roster == RosterApprovals:
		lines := r.WithSchemas(p.schemas).findCovering(r.members.SubjectOf(who.Name), method)
		if at := slices.IndexFunc(lines, func(l *line) bool { return l.approvals == 0 }); at >= 0 {
			return fmt.Sprintf("roster line %d lets %s call it without approval", lines[at].number, who.Name)
		}
	}
	return ""
}

// explainRoster returns a clause if a line would cover a method but for its key roster.
func (p *Policy) explainRoster(who Subject, method string) string {
	for _, l := range p.findNaming(who, method) {
		if gap := p.findRosterGap(l, who, method); gap != "" {
			return fmt.Sprintf("; policy line %d has roster: %s, and %s", l.number, l.roster, gap)
		}
	}
	return ""
}

// FindApprovalsLine returns the number of an operator's first line with RosterApprovals, or 0.
func (p *Policy) FindApprovalsLine(who Subject) int {
	for _, l := range p.findLines(who) {
		if l.roster == RosterApprovals {
			return l.number
		}
	}
	if p == nil {
		return 0
	}
	return p.also.FindApprovalsLine(who)
}

// DescribeIdleLines says which lines count for nobody because of their key roster, or returns "".
func (p *Policy) DescribeIdleLines() string {
	if p == nil || p.findRoster == nil {
		return ""
	}
	var numbers []string
	for _, l := range p.lines {
		if l.roster != "" {
			numbers = append(numbers, strconv.Itoa(l.number))
		}
	}
	if numbers == nil {
		return ""
	}

	idle := "lines with the key roster allow nothing (line " + strings.Join(numbers, ", ") + "), because "
	switch r := p.findRoster(); {
	case r == nil:
		return idle + "the overlord has no roster; see: dominion roster status"
	case !r.HasApprovals():
		return idle + "no roster line requires approvals; to add one, a keeper runs: dominion roster edit"
	}
	return ""
}
