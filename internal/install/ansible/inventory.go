// Package ansible reads Ansible's static inventories: INI and YAML files, with the group_vars and host_vars
// beside them. It keeps the hosts, the groups, and the variables that say how to reach a host. It runs no
// script, plugin or template.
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

	"dominion/internal/input"
)

// Limits of one inventory.
const (
	MaxSize  = 16 << 20  // bytes of a file
	maxHosts = 100_000   // after ranges are expanded
	maxSteps = 5_000_000 // hosts, memberships and variables that are visited; aliases and ranges multiply them
	maxDepth = 100       // of nested groups
)

// The groups that every inventory has.
const (
	All       = "all"
	Ungrouped = "ungrouped"
)

// ExportHint says how to use an inventory that only Ansible can read.
const ExportHint = "let Ansible read it: ansible-inventory -i SOURCE --list --yaml >hosts.yml"

var errTooLarge = errors.New("the inventory is too large; split it")

// Inventory is the content of an inventory.
type Inventory struct {
	Hosts    []Host   // sorted by name
	Groups   []string // sorted; with All and Ungrouped
	Warnings []string // files that were not read
}

// Host is one host of an inventory.
type Host struct {
	Name   string
	Groups []string          // sorted; with their parents, and without All and Ungrouped
	Vars   map[string]string // only those that begin with ansible_
}

type vars = map[string]string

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
}

// Parse reads an inventory's text, which input.Text has prepared. name is the file's name for errors.
// dir is the folder that may hold group_vars and host_vars, or "".
func Parse(name string, text []byte, dir string) (*Inventory, error) {
	b := &builder{groups: map[string]*group{}, hosts: map[string]*host{}}
	b.group(All)
	b.group(Ungrouped)
	var err error
	switch content := string(text); {
	case strings.HasPrefix(content, "#!"):
		err = errors.New("it is a script; " + ExportHint)
	case strings.HasPrefix(content, vaultHeader):
		err = errors.New("it is encrypted; " + ExportHint)
	case isYAML(name, content):
		err = b.readYAML(text)
	default:
		err = b.readINI(content)
	}
	var inv *Inventory
	if err == nil {
		inv, err = b.finish(&varFiles{b: b, dir: dir})
	}
	if at, ok := errors.AsType[*lineError](err); ok {
		return nil, fmt.Errorf("%s:%d: %w", cmp.Or(at.file, name), at.line, at.err)
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return inv, nil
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
		b.groups[name] = &group{name: name, vars: vars{}}
	}
	return b.groups[name]
}

// addHosts adds the hosts of a pattern, such as web[01:20]:2222, to a group.
func (b *builder) addHosts(g *group, pattern string, v vars) error {
	names, port, err := expand(pattern)
	if err != nil {
		return err
	}
	if err := b.spend(len(names) * (1 + len(v))); err != nil {
		return err
	}
	for _, name := range names {
		h := b.hosts[name]
		if h == nil {
			h = &host{vars: vars{}}
			b.hosts[name] = h
			if port != "" { // as in Ansible, only a host's first mention gives it a port
				h.vars["ansible_port"] = port
			}
		}
		h.groups = append(h.groups, g)
		maps.Copy(h.vars, v)
	}
	if len(b.hosts) > maxHosts {
		return errTooLarge
	}
	return nil
}

// keep reports whether a variable may concern the connection.
func keep(key string) bool { return strings.HasPrefix(key, "ansible_") }

// measure sets the depth of a group. level counts the calls above this one.
func (g *group) measure(level int) error {
	switch {
	case g.name == All && len(g.parents) == 0, g.depth > 0:
		return nil
	case g.visiting || g.name == All:
		return fmt.Errorf("the group %.80q is among its own children", g.name)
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
	if n, err := strconv.Atoi(g.vars["ansible_group_priority"]); err == nil {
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
func (b *builder) finish(files *varFiles) (*Inventory, error) {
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
		inv.Hosts = append(inv.Hosts, h)
	}
	inv.Warnings = files.warnings
	return inv, nil
}

// resolve applies Ansible's precedence: groups in the inventory, group_vars, the host's line, host_vars.
func (b *builder) resolve(name string, files *varFiles) (Host, error) {
	h := Host{Name: name, Vars: vars{}}
	groups, err := b.lineage(b.hosts[name])
	if err != nil {
		return h, err
	}
	var inline, beside []vars
	for _, g := range groups {
		v, err := files.of("group_vars", g.name)
		if err != nil {
			return h, err
		}
		inline, beside = append(inline, g.vars), append(beside, v)
		if g.name != All && g.name != Ungrouped {
			h.Groups = append(h.Groups, g.name)
		}
	}
	slices.Sort(h.Groups)
	own, err := files.of("host_vars", name)
	if err != nil {
		return h, err
	}
	for _, v := range slices.Concat(inline, beside, []vars{b.hosts[name].vars, own}) {
		if err := b.spend(len(v)); err != nil {
			return h, err
		}
		maps.Copy(h.Vars, v)
	}
	return h, nil
}
