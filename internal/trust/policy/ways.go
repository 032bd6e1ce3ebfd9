package policy

import (
	"fmt"
	"slices"
	"strings"

	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/module"
	"dominion/target"
)

// scope is what one line of a roster reaches. All lists are sorted.
type scope struct {
	*line
	people, calls, machines []string
	rooting, unrated        []string // These calls become root, or are a site's own.
	reading                 []string // These read any file.
}

// FindWaysAround describes the lines of a roster that let one person remove it, or cancel an approval. It assumes that
// every condition can hold, and believes only one that lists the command lines of check.run. The machines are sorted.
func (p *Policy) FindWaysAround(schemas []module.Schema, machines []string) (ways []string) {
	scopes := p.listScopes(schemas, machines)
	for _, s := range scopes {
		say := func(format string, args ...any) {
			ways = append(ways, fmt.Sprintf("line %d ", s.number)+fmt.Sprintf(format, args...))
		}
		lacksApprovers := func(author string) bool {
			return len(p.selectApprovers(s.line, author, p.members.People)) < s.approvals
		}
		switch who, where := listSome(s.people), s.written["targets"]; {
		case s.people == nil:
			say("applies to nobody in the roster")
		case s.approvals > 0:
			if at := slices.IndexFunc(s.people, lacksApprovers); at >= 0 {
				say("has too few approvers for %s", s.people[at])
			}
		case s.isEmergency:
			say("lets %s act alone on %.100s in an emergency", who, where)
			continue
		case s.rooting != nil:
			say("lets %s become root on %.100s without approval, and so remove the roster (%s)",
				who, where, listSome(s.rooting))
		case s.unrated != nil:
			say("lets %s call the custom method %s without approval, which may give root access",
				who, listSome(s.unrated))
		}
		for _, other := range scopes {
			if text := p.describeOverlap(s, other); text != "" {
				say("%s", text)
			}
		}
	}
	return ways
}

// describeOverlap says how a line lets people avoid the approvals of another one, or returns "".
func (p *Policy) describeOverlap(s, other scope) string {
	people := nameset.Intersect(s.people, other.people)
	if other.approvals == 0 || people == nil {
		return ""
	}
	mine, theirs := p.selectApprovers(s.line, "", p.members.People), p.selectApprovers(other.line, "", p.members.People)
	if s.approvals >= other.approvals && len(nameset.Intersect(mine, theirs)) == len(mine) {
		return ""
	}
	calls := nameset.Intersect(s.calls, other.calls)
	if s.written["when"] == "!("+other.written["when"]+")" { // No call meets both conditions.
		calls = nil
	}
	if s.looks && other.written["methods"] == "*" { // That is the usual and intended exception.
		calls = slices.DeleteFunc(calls, func(name string) bool { return !s.coversMethod(name) })
	}
	if len(calls) == 0 && s.approvals > 0 { // Root can do the work of any method.
		calls = s.rooting
	}
	if len(calls) == 0 && other.reading != nil {
		calls = s.reading
	}
	both := nameset.Intersect(s.machines, other.machines)
	if len(calls) == 0 || both == nil {
		return ""
	}
	verb := map[bool]string{true: "cancels", false: "weakens"}[s.approvals == 0]
	return fmt.Sprintf("%s the approvals of line %d for %s on %s (%s)", verb, other.number, listSome(people),
		truncate.Marked(target.Fold(both), 100), listSome(calls))
}

func (p *Policy) listScopes(schemas []module.Schema, machines []string) []scope {
	scopes, of := make([]scope, len(p.lines)), make(map[*line]*scope)
	for i := range p.lines {
		l := &p.lines[i]
		scopes[i], of[l] = scope{line: l, machines: p.selectTargets(l, machines)}, &scopes[i]
	}
	for _, person := range p.members.People {
		for _, l := range p.findLines(p.members.SubjectOf(person)) {
			of[l].people = append(of[l].people, person)
		}
	}
	byName := func(a, b module.Schema) int { return strings.Compare(a.Name, b.Name) }
	for _, m := range slices.SortedFunc(slices.Values(schemas), byName) {
		power := PowerOf(m.Name, m.Effect == module.Read)
		for _, s := range of {
			if !s.coversMethod(m.Name) && (!s.looks || power != Look) {
				continue
			}
			switch s.calls = append(s.calls, m.Name); power {
			case Root:
				if m.Name != "check.run" || !s.fixes("plugin", "args") { // The keepers have read those command lines.
					s.rooting = append(s.rooting, m.Name)
				}
			case Secrets:
				s.reading = append(s.reading, m.Name)
			case "":
				s.unrated = append(s.unrated, m.Name)
			}
		}
	}
	return scopes
}

func listSome(names []string) string {
	if len(names) > 3 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:2], ", "), len(names)-2)
	}
	return strings.Join(names, ", ")
}
