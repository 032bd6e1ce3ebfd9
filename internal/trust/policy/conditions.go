package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/internal/machine/where"
	"dominion/internal/text/input"
	"dominion/module"
)

// HasConditions reports whether a line has the key when.
func (p *Policy) HasConditions() bool {
	return p != nil && slices.ContainsFunc(p.lines, func(l line) bool { return l.when != nil })
}

// ReadsTime reports whether a right can come or go with the time.
// Agents and overlords close a terminal or tunnel when its window is over, in a policy as in a roster.
func (p *Policy) ReadsTime() bool { return p != nil && p.readsTime }

// CheckArguments refuses a condition that does not fit the arguments of its methods. It leaves out the lines that may
// be for a site's modules, which are not always known. The error wraps ErrPolicy.
func (p *Policy) CheckArguments(builtin []module.Schema) error {
	isForeign := func(m method) bool {
		first, _, _ := strings.Cut(m.text, ".")
		return !module.Reserved(first) &&
			!slices.ContainsFunc(builtin, func(s module.Schema) bool { return strings.HasPrefix(s.Name, first+".") })
	}
	checkers := make(map[string]*argumentChecker)
	for _, l := range p.lines {
		if l.when == nil || slices.ContainsFunc(l.methods, isForeign) {
			continue
		}
		if err := l.checkArguments(builtin, checkers); err != nil {
			return fmt.Errorf(`%w: line %d: key "when": %v`, ErrPolicy, l.number, err)
		}
	}
	return nil
}

// argumentChecker knows the arguments of one list of methods.
type argumentChecker struct {
	types    map[string]string // A type is empty if the methods differ in it.
	language *where.Calls
}

func (l *line) checkArguments(schemas []module.Schema, checkers map[string]*argumentChecker) error {
	if len(l.when.Args) == 0 {
		return nil
	}
	methods := l.written["methods"]
	if checkers[methods] == nil {
		types := l.findArguments(schemas)
		checkers[methods] = &argumentChecker{types, where.NewCalls(types)}
	}
	c := checkers[methods]
	for _, name := range l.when.Args {
		if _, ok := c.types[name]; ok || name == "" {
			continue
		}
		advice := "see: dominion modules METHOD"
		if near := input.Nearest(name, slices.Sorted(maps.Keys(c.types))); len(near) > 0 {
			advice = "did you mean args." + near[0] + "?"
		}
		return fmt.Errorf("%.80s has no argument %.60q; %s", methods, name, advice)
	}
	_, err := c.language.Compile(l.when.Text)
	return err
}

func (l *line) findArguments(schemas []module.Schema) map[string]string {
	types := make(map[string]string)
	for _, s := range schemas {
		if !l.coversMethod(s.Name) && (!l.looks || PowerOf(s.Name, s.Effect == module.Read) != Look) {
			continue
		}
		for _, f := range s.Fields {
			if old, seen := types[f.Name]; seen && old != f.Type || strings.HasPrefix(s.Name, "func.") {
				f.Type = ""
			}
			types[f.Name] = f.Type
		}
		if twinOf(s.Name) != "" {
			types["name"], types["dry_run"] = "string", "bool"
		}
	}
	return types
}

// warnOfConditions describes the conditions that promise more than they can keep.
func (p *Policy) warnOfConditions(schemas []module.Schema) (warnings []string) {
	isPath := func(name string) bool {
		return slices.ContainsFunc([]string{"path", "file", "dir", "dest", "target", "source", "to"},
			func(word string) bool { return name == word || name == word+"s" })
	}
	programs := []string{"command.run", "command.shell", "command.script", "func.command_run", "terminal.open"}
	checkers := make(map[string]*argumentChecker)
	for _, l := range p.lines {
		if l.when == nil || len(l.when.Args) == 0 || len(warnings) >= maxUnknown {
			continue
		}
		warn := func(text string) { warnings = append(warnings, fmt.Sprintf("policy line %d: %s", l.number, text)) }
		if err := l.checkArguments(schemas, checkers); err != nil {
			warn(err.Error())
		}
		if slices.ContainsFunc(l.when.Partial, isPath) {
			warn("a condition on part of a path can be bypassed with .. and symbolic links; compare whole paths")
		}
		if slices.ContainsFunc(programs, l.coversMethod) {
			warn("a condition on a command can be bypassed, since its environment, input or options can run anything")
		}
		for _, text := range slices.Concat(l.describeDryRunLeaks(), where.FindTextOrderings(l.when.Text)) {
			warn(text)
		}
	}
	return warnings
}

// dryRunLeaks has the methods whose dry run gives a power, unless a condition fixes the argument.
var dryRunLeaks = []struct {
	methods          []string
	argument, effect string
}{
	{
		[]string{"copy.put", "file.append", "file.block", "file.replace", "file.write"},
		"path", "shows any text file in its diff",
	},
	{[]string{"module.install"}, "digest", "runs the given program as root"},
}

// describeDryRunLeaks says what a line allows although it seems to allow only dry runs.
func (l *line) describeDryRunLeaks() (texts []string) {
	if !slices.Contains(l.when.Args, "dry_run") {
		return nil
	}
	for _, leak := range dryRunLeaks {
		at := slices.IndexFunc(leak.methods, l.coversMethod)
		if at >= 0 && !l.fixes(leak.argument) {
			texts = append(texts, fmt.Sprintf("a condition on args.dry_run can be bypassed, since a dry run of %s "+
				"%s; also compare args.%s with whole values, or remove that method from the line",
				leak.methods[at], leak.effect, leak.argument))
		}
	}
	return texts
}

// fixes reports whether the line's condition allows only given values for each of some arguments.
func (l *line) fixes(arguments ...string) bool {
	return l.when != nil &&
		!slices.ContainsFunc(arguments, func(name string) bool { return !slices.Contains(l.when.Fixed, name) })
}

// LinesWithLabels describes the first line that cannot work in a machine's own policy: one that needs labels, or the
// overlord's roster.
func (p *Policy) LinesWithLabels() []string {
	for i := 0; p != nil && i < len(p.lines); i++ {
		if l := &p.lines[i]; l.when != nil && len(l.when.Labels) > 0 {
			return []string{fmt.Sprintf("policy line %d: a machine does not know its labels, so a condition on "+
				"labels denies the call", l.number)}
		} else if l.roster != "" {
			return []string{fmt.Sprintf("policy line %d allows nothing on a machine, because the key roster works only "+
				"at an overlord; remove the key", l.number)}
		}
	}
	return nil
}
