package policy

import (
	"fmt"
	"maps"
	"slices"
)

// listLimitedApprovers returns the logins that are limited to one method, and whose approval counts for a line.
func (p *Policy) listLimitedApprovers(l *line) []string {
	if l.approvals == 0 {
		return nil
	}
	return slices.DeleteFunc(p.selectApprovers(l, "", p.members.People), func(name string) bool {
		_, isLimited := Limit(name)
		return !isLimited
	})
}

// CheckApprovers refuses a roster's line that demands approvals, but names no approvers. It is for new texts: a signed
// version keeps its meaning. An edit that changes no line and adds nobody passes, so that a key can be removed at once.
func CheckApprovers(p, previous *Policy) error {
	isSame := func(a, b line) bool { return maps.Equal(a.written, b.written) }
	keepsLines := slices.EqualFunc(p.lines, previous.lines, isSame)
	isNew := func(person string) bool { return !slices.Contains(previous.members.People, person) }
	if keepsLines && !slices.ContainsFunc(p.members.People, isNew) {
		return nil
	}

	for i := range p.lines {
		if l := &p.lines[i]; l.approvals > 0 && l.approvers == nil {
			return fmt.Errorf("line %d lists no approvers, so anybody in the roster could approve, even a CI job; add "+
				"approvers with a team or people", l.number)
		}
	}
	return nil
}

// DescribeWeakApprovers names the approvers that the reader of a roster's line would not expect: limited logins, and
// people who count only because it names no approvers, although they are no keepers and the line is not for them.
func DescribeWeakApprovers(p *Policy, keepers []string) (warnings []string) {
	for i := range p.lines {
		l := &p.lines[i]
		limited := p.listLimitedApprovers(l)
		if len(limited) > 0 {
			warnings = append(warnings, fmt.Sprintf("line %d accepts approvals from the limited login %s, whose key "+
				"may be stored unattended on a server; remove it from the approvers", l.number, listSome(limited)))
		}
		if l.approvals == 0 || l.approvers != nil {
			continue
		}

		others := slices.DeleteFunc(slices.Clone(p.members.People), func(name string) bool {
			return slices.Contains(keepers, name) || slices.Contains(limited, name) ||
				slices.Contains(p.findLines(p.members.SubjectOf(name)), l)
		})
		if len(others) > 0 {
			warnings = append(warnings, fmt.Sprintf("line %d lists no approvers, so it also accepts approvals from "+
				"%s, although it grants them no rights", l.number, listSome(others)))
		}
	}
	return warnings
}
