package policy

import (
	"fmt"
	"slices"
	"strings"

	"dominion/internal/machine/where"
	"dominion/internal/text/input"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// Reading is a set of things that an operator may read of a machine.
type Reading uint8

// The things to read.
const (
	Names     Reading = 1 << iota // They come with every other right on the machine.
	BareFacts                     // They are the answer of facts.all.
	Facts                         // They include BareFacts, labels, inventory and events.
	Jobs                          // They are those of other operators.
	Outputs                       // They include Jobs.

	Everything = Names | BareFacts | Facts | Jobs | Outputs
)

const methodFacts = "facts.all"

var readingWords = map[string]Reading{
	"facts": BareFacts | Facts, "jobs": Jobs, "outputs": Jobs | Outputs, "*": Everything,
}

// String returns the word of a policy line that gives r.
func (r Reading) String() string {
	return map[Reading]string{
		Names: "facts", BareFacts: "facts", Facts: "facts", Jobs: "jobs", Outputs: "outputs", Everything: `"*"`,
	}[r]
}

func parseReading(text string) (r Reading, _ error) {
	for word := range strings.SplitSeq(strings.ToLower(text), ",") {
		word = strings.TrimSpace(word)
		if readingWords[word] == 0 {
			return 0, fmt.Errorf("%.60q is unknown; %s", word, input.Hint(word, []string{"facts", "jobs", "outputs"}))
		}
		r |= Names | readingWords[word]
	}
	return r, nil
}

// showsNames reports whether a line lets its operators give orders to its targets, for which they need the names.
func (l *line) showsNames() bool {
	isForMachines := func(m method) bool {
		first, _, _ := strings.Cut(m.text, ".")
		return !slices.ContainsFunc(Actions(), func(a Action) bool { return strings.HasPrefix(a.Name, first+".") })
	}
	return l.looks || slices.ContainsFunc(l.methods, isForMachines)
}

// findImpliedReading returns what the line's operators could get anyway, by its methods.
func (l *line) findImpliedReading() Reading {
	switch {
	case l.when != nil || l.roster != "":
		return 0
	case l.isAdmin && l.all && !l.has("read"):
		return Everything
	case l.looks || l.coversMethod(methodFacts):
		return Names | BareFacts
	}
	return 0
}

// listReading returns what a line lets an operator read. A limited login gets nothing from methods that it cannot call.
func (l *line) listReading(operator string) Reading {
	switch only, isLimited := Limit(operator); {
	case !isLimited:
		return l.read | l.implied
	case only == methodFacts:
		return l.read | l.implied&BareFacts
	}
	return l.read
}

// View is the part of the fleet that one operator may read. A nil View has everything.
type View struct {
	policy     *Policy
	also       *View // also is the view by the second policy of And.
	lines      []readLine
	byLabels   []*line // Their conditions may be all that keeps two teams apart.
	everywhere Reading

	allowsUnknown bool
}

// readLine is a line with what it shows to one operator.
type readLine struct {
	*line
	shows Reading
}

// AllowUnknown returns a view that also has the machines for which only a sub-overlord's word is missing.
func (v *View) AllowUnknown() *View {
	if v == nil {
		return nil
	}
	out := *v
	out.allowsUnknown = true
	out.also = v.also.AllowUnknown()
	return &out
}

// confirmWithSites returns those of a line's machines that no sub-overlord takes away.
func (v *View) confirmWithSites(l *line, machines []string, holds labelTest) []string {
	objections := v.policy.findObjections(l, machines, holds)
	if v.allowsUnknown {
		objections.unknown = nameset.Set{}
	}
	return objections.removeFrom(machines)
}

// ViewOf returns nil if an operator may read everything.
func (p *Policy) ViewOf(who Subject) *View {
	if p == nil {
		return viewWithoutPolicy(who)
	}
	v := &View{policy: p}
	if p.also != nil {
		v.also = p.also.ViewOf(who)
	}

	seen := make(map[string]Reading) // Many lines repeat their targets.
	for _, l := range p.findLines(who) {
		switch shows := l.listReading(who.Name); {
		case shows != 0 && l.when != nil && len(l.when.Labels) > 0:
			v.byLabels = append(v.byLabels, l)
		case l.all:
			v.everywhere |= shows
		case shows&^seen[l.targetsText] != 0:
			v.lines = append(v.lines, readLine{line: l, shows: shows})
			seen[l.targetsText] |= shows
		}
	}
	if v.everywhere == Everything {
		return v.also
	}
	return v
}

// viewWithoutPolicy treats an operator as an administrator, unless her login is limited to one method.
func viewWithoutPolicy(who Subject) *View {
	switch only, isLimited := Limit(who.Name); {
	case !isLimited:
		return nil
	case only == methodFacts:
		return &View{everywhere: Names | BareFacts}
	}
	return &View{everywhere: Names}
}

// HasAll reports whether r may be read of every machine, also of future ones.
func (v *View) HasAll(r Reading) bool { return v == nil || v.everywhere&r == r && v.also.HasAll(r) }

// HasAny reports whether some line gives r.
func (v *View) HasAny(r Reading) bool {
	if v == nil {
		return true
	}
	gives := v.everywhere&r == r || slices.ContainsFunc(v.lines, func(l readLine) bool { return l.shows&r == r })
	return gives && v.also.HasAny(r)
}

// Has reports whether r may be read of a machine.
func (v *View) Has(r Reading, machine string) bool { return len(v.Select(r, []string{machine})) > 0 }

// Select returns the machines of which r may be read. It returns its argument, or a new sorted list.
func (v *View) Select(r Reading, machines []string) []string {
	if v == nil {
		return machines
	}
	return v.also.Select(r, v.selectByLines(r, machines))
}

func (v *View) selectByLines(r Reading, machines []string) (seen []string) {
	if v.everywhere&r == r {
		return machines
	}
	for _, l := range v.lines {
		if l.shows&r == r {
			seen = append(seen, v.confirmWithSites(l.line, v.policy.selectTargets(l.line, machines), nil)...)
		}
	}
	slices.Sort(seen)
	if seen = slices.Compact(seen); r == Names && v.byLabels != nil {
		seen = append(seen, v.selectByLabels(subtract(machines, seen))...)
		slices.Sort(seen)
	}
	return slices.Compact(seen)
}

// selectByLabels returns the machines whose labels let a condition hold, at least with some arguments or at some time.
func (v *View) selectByLabels(machines []string) (seen []string) {
	e := evaluation{Policy: v.policy}
	for _, l := range v.byLabels {
		mayHold := func(labels map[string]string) bool {
			lacks := func(key string) bool { _, has := labels[key]; return !has }
			holds, undecided := l.when.Judge(&where.Call{Labels: labels})
			return holds || (undecided != nil && !slices.ContainsFunc(l.when.Labels, lacks))
		}

		var named []string
		for _, class := range e.classify(l.when, machines) {
			if mayHold(e.labelsOf(class[0])) {
				named = append(named, e.selectTargets(l, class)...)
			}
		}
		seen = append(seen, v.confirmWithSites(l, named, mayHold)...)
	}
	return seen
}

// Split is Select that also returns the other machines.
func (v *View) Split(r Reading, machines []string) (seen, hidden []string) {
	seen = v.Select(r, machines)
	return seen, subtract(machines, seen)
}

// SelectFolded is Select for folded names. It also counts the result.
func (v *View) SelectFolded(r Reading, folded string) (string, uint64) {
	names, _ := target.Unfold(folded) // A malformed list shows nothing.
	names = v.Select(r, names)
	return target.Fold(names), uint64(len(names))
}

// Groups limits a resolver of groups. A group whose members are all hidden does not exist.
func (v *View) Groups(all func(string) ([]string, bool)) func(string) ([]string, bool) {
	return func(name string) ([]string, bool) {
		members, ok := all(name)
		seen := v.Select(Names, members)
		return seen, ok && (len(seen) > 0 || len(members) == 0)
	}
}
