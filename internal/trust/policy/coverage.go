package policy

import (
	"fmt"
	"slices"
	"strings"

	"dominion/module"
)

// Coverage is what one line allows, on some machine and whenever its condition is true.
type Coverage struct {
	Line          int
	Methods       []module.Schema
	Actions       []string // Actions has the administrative actions. A roster allows none.
	NeedsApproval bool
	LimitsArgs    bool // LimitsArgs reports whether the line has a condition on the arguments.
}

// ListCoverage returns what each of an operator's lines allows among some methods.
func (p *Policy) ListCoverage(who Subject, methods []module.Schema) []Coverage {
	lines := p.findLines(who)
	all := make([]Coverage, len(lines))
	for i, l := range lines {
		all[i] = Coverage{
			Line: l.number, LimitsArgs: strings.Contains(l.written["when"], "args"),
			NeedsApproval: l.approvals > 0 || l.written["roster"] == RosterApprovals,
		}
		if p.members == nil {
			all[i].Actions = l.listActions()
		}
	}

	for _, m := range methods {
		known := p.WithSchemas(func(string) []module.Schema { return []module.Schema{m} })
		for _, l := range known.findCovering(who, m.Name) {
			c := &all[slices.Index(lines, l)]
			c.Methods = append(c.Methods, m)
		}
	}
	return all
}

// ListWrittenCoverage is ListCoverage for the lines that an overlord has shown to their operator.
func ListWrittenCoverage(written []Written, methods []module.Schema) ([]Coverage, error) {
	const team = "reader"
	p := new(Policy)
	for _, w := range written {
		if w.Keys["methods"] == "" {
			continue
		}

		l := line{number: w.Line, written: w.Keys, teams: []string{team}}
		if err := l.set("methods", w.Keys["methods"], nil); err != nil {
			return nil, fmt.Errorf("%w: line %d: %v", ErrPolicy, w.Line, err)
		}
		l.methodsText, l.all = w.Keys["methods"], strings.TrimSpace(w.Keys["targets"]) == "*"
		p.lines = append(p.lines, l)
	}
	return p.ListCoverage(Subject{Teams: []string{team}}, methods), nil
}

// listActions returns the sorted administrative actions that a line allows.
func (l *line) listActions() (names []string) {
	for _, a := range Actions() {
		isOnMachines := a.Name == Maintenance.Name || a.Name == CloseEvents.Name
		for _, right := range a.Rights() {
			if (l.all || isOnMachines) && l.coversMethod(right) {
				names = append(names, right)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ListLinesApprovedBy returns the numbers of a roster's lines for which a person's approval counts.
func (p *Policy) ListLinesApprovedBy(person string) (numbers []int) {
	for i := range p.lines {
		if l := &p.lines[i]; l.approvals > 0 && p.selectApprovers(l, "", []string{person}) != nil {
			numbers = append(numbers, l.number)
		}
	}
	return numbers
}
