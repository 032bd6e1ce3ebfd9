// Package ansible reads Ansible's static inventories: INI and YAML files or a folder of them, with group_vars,
// host_vars and ansible.cfg. It keeps the hosts, the groups, and the variables that say how to reach a host. It runs
// no script or plugin, and of templates it knows only {{ name }}.
package ansible

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/text/input"
)

// Limits of one inventory.
const (
	MaxSize  = 16 << 20  // bytes of a file
	maxHosts = 100_000   // after ranges are expanded
	maxSteps = 5_000_000 // hosts, memberships and variables that are visited; aliases and ranges multiply them
	maxDepth = 100       // of nested groups
)

// stepsOfFile is the cost of opening a file. It ends a walk through folders that link to each other.
const stepsOfFile = 50

// The groups that every inventory has.
const (
	All       = "all"
	Ungrouped = "ungrouped"
)

var (
	errOnlyAnsible = errors.New("convert it with Ansible: ansible-inventory -i SOURCE --list --yaml >hosts.yml")
	errTooLarge    = errors.New("the inventory is too large; split it")
)

// Inventory is the content of an inventory.
type Inventory struct {
	Hosts    []Host   // sorted by name
	Groups   []string // sorted; with All and Ungrouped
	Warnings []string // what was left out
}

// Host is one host of an inventory.
type Host struct {
	Name   string
	Groups []string          // sorted; with their parents, and without All and Ungrouped
	Vars   map[string]string // only those that begin with ansible_
}

type group struct {
	name     string
	parents  []*group
	vars     vars
	depth    int  // the longest way from All; 0 until measure has run
	visiting bool // measure is at this group
}

type host struct {
	groups []*group
	vars   vars
}

// builder collects what the readers of both formats find.
type builder struct {
	groups map[string]*group
	hosts  map[string]*host
	steps  int

	warnings    []string
	unknownKeys []string // One warning stands for all of these.
}

func newBuilder() *builder {
	b := &builder{groups: map[string]*group{}, hosts: map[string]*host{}}
	b.group(All)
	b.group(Ungrouped)
	return b
}

// Parse reads an inventory's text, which input.Text has prepared. name is the file's name for errors.
// dir is the folder that may hold group_vars and host_vars, or "".
func Parse(name string, text []byte, dir string, project Project) (*Inventory, error) {
	b := newBuilder()
	if err := b.read(name, text); err != nil {
		return nil, err
	}
	inv, err := b.finish(dir, project)
	return inv, inFile(name, err)
}

// read adds the hosts and groups of one file.
func (b *builder) read(name string, text []byte) error {
	var err error
	switch content := string(text); {
	case strings.HasPrefix(content, "#!"):
		err = fmt.Errorf("the inventory is a script; %w", errOnlyAnsible)
	case strings.HasPrefix(content, vaultHeader):
		err = fmt.Errorf("the inventory is encrypted; %w", errOnlyAnsible)
	case isYAML(name, content):
		err = b.readYAML(name, text)
	default:
		err = b.readINI(content)
	}
	return inFile(name, err)
}

// inFile puts the file's name and the line, if that is known, before an error.
func inFile(name string, err error) error {
	if at, ok := errors.AsType[*lineError](err); ok {
		return fmt.Errorf("%s:%d: %w", cmp.Or(at.file, name), at.line, at.err)
	} else if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func (b *builder) warn(format string, args ...any) {
	b.warnings = append(b.warnings, fmt.Sprintf(format, args...))
}

// warnOnce gives one warning for many like cases: the first, and the number of the others.
func (b *builder) warnOnce(cases []string, others string) {
	if len(cases) > 1 {
		b.warn("%s; %d more %s", cases[0], len(cases)-1, others)
	} else if len(cases) == 1 {
		b.warn("%s", cases[0])
	}
}

// isYAML decides by the file's extension, or else by its first line with content.
func isYAML(name, text string) bool {
	if slices.Contains([]string{".yml", ".yaml", ".json"}, strings.ToLower(filepath.Ext(name))) {
		return true
	}
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && words[0][0] != '#' && words[0][0] != ';' {
			return words[0] == "---" || words[0][0] == '{' || strings.HasSuffix(words[0], ":")
		}
	}
	return false
}

// lineError is a mistake at a line of the inventory, or of another file.
type lineError struct {
	file string
	line int
	err  error
}

func (e *lineError) Error() string { return e.err.Error() }

// atLine gives an error a line, unless it has one.
func atLine(line int, err error) error {
	if _, has := errors.AsType[*lineError](err); has || err == nil {
		return err
	}
	return &lineError{line: line, err: err}
}

// checkWord refuses a name with a character that a word processor has put there.
func checkWord(word string) error {
	if what := input.Pasted(word); what != "" {
		return fmt.Errorf("%.80q has %s", word, what)
	}
	return nil
}

// spend counts work against maxSteps.
func (b *builder) spend(steps int) error {
	if b.steps += steps; b.steps > maxSteps {
		return errTooLarge
	}
	return nil
}

func (b *builder) group(name string) *group {
	if b.groups[name] == nil {
		b.groups[name] = &group{name: name, vars: newVars()}
	}
	return b.groups[name]
}

// addHosts adds the hosts of a pattern, such as web[01:20]:2222, to a group.
func (b *builder) addHosts(g *group, pattern string, v vars) error {
	names, port, err := expand(pattern)
	if err != nil {
		return err
	}
	if err := b.spend(len(names) * (1 + v.len())); err != nil {
		return err
	}
	for _, name := range names {
		h := b.hosts[name]
		if h == nil {
			h = &host{vars: newVars()}
			b.hosts[name] = h
			if port != "" { // as in Ansible, only a host's first mention gives it a port
				h.vars.set("ansible_port", port)
			}
		}
		h.groups = append(h.groups, g)
		h.vars.add(v)
	}
	if len(b.hosts) > maxHosts {
		return errTooLarge
	}
	return nil
}

// measure sets the depth of a group. level counts the calls above this one.
func (g *group) measure(level int) error {
	switch {
	case g.name == All && len(g.parents) == 0, g.depth > 0:
		return nil
	case g.visiting || g.name == All:
		return fmt.Errorf("the group %.80q contains itself", g.name)
	case level > maxDepth:
		return errTooLarge
	}
	g.visiting = true
	depth := 1
	for _, p := range g.parents {
		if err := p.measure(level + 1); err != nil {
			return err
		}
		depth = max(depth, p.depth+1)
	}
	g.depth = depth
	return nil
}

func (g *group) priority() int {
	if n, err := strconv.Atoi(g.vars.ansible["ansible_group_priority"]); err == nil {
		return n
	}
	return 1
}

// lineage returns every group of a host, the one whose variables count least first.
func (b *builder) lineage(h *host) ([]*group, error) {
	seen := map[*group]bool{b.groups[All]: true}
	for todo := slices.Clone(h.groups); len(todo) > 0; todo = todo[1:] {
		if err := b.spend(1); err != nil {
			return nil, err
		}
		if g := todo[0]; !seen[g] && g.name != Ungrouped {
			seen[g] = true
			todo = append(todo, g.parents...)
		}
	}
	if len(seen) == 1 {
		seen[b.groups[Ungrouped]] = true
	}
	return slices.SortedFunc(maps.Keys(seen), func(x, y *group) int {
		return cmp.Or(x.depth-y.depth, cmp.Compare(x.priority(), y.priority()), strings.Compare(x.name, y.name))
	}), nil
}

// finish gives each host its groups and variables.
func (b *builder) finish(dir string, project Project) (*Inventory, error) {
	files := newVarFiles(b, dir, project.Dir)
	inv := &Inventory{Groups: slices.Sorted(maps.Keys(b.groups))}
	for _, name := range inv.Groups {
		if err := b.groups[name].measure(0); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.hosts)) {
		h, err := b.resolve(name, files)
		if err != nil {
			return nil, err
		}
		if project.BecomeMethod != "" && h.Vars[becomeMethod] == "" {
			h.Vars[becomeMethod] = project.BecomeMethod
		}
		inv.Hosts = append(inv.Hosts, h)
	}
	b.warnOnce(b.unknownKeys, "keys are unknown")
	b.warnOnce(files.encrypted, "files are encrypted")
	inv.Warnings = b.warnings
	return inv, nil
}

// resolve applies Ansible's precedence: groups in the inventory, group_vars, the host's line, host_vars.
func (b *builder) resolve(name string, files *varFiles) (h Host, err error) {
	h.Name = name
	groups, err := b.lineage(b.hosts[name])
	if err != nil {
		return h, err
	}
	s := scope{b: b, host: name}
	var named []string // All comes first in a lineage, and is not among these.
	for _, g := range groups {
		if s.layers = append(s.layers, g.vars); g.name != All {
			named = append(named, g.name)
		}
	}
	all, errAll := files.of(groupVars, All)
	others, errOthers := files.of(groupVars, named...)
	own, errOwn := files.of(hostVars, name)
	if err := cmp.Or(errAll, errOthers, errOwn); err != nil {
		return h, err
	}
	s.layers = slices.Concat(s.layers, all, others, []vars{b.hosts[name].vars}, own)
	h.Groups = slices.DeleteFunc(named, func(g string) bool { return g == Ungrouped })
	slices.Sort(h.Groups)
	h.Vars, err = s.connectionVars()
	return h, err
}
