package perceussite

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/provision/nodefile"
	"dominion/internal/provision/nodescript"
)

// Difference is one reason why some nodes get another script.
type Difference struct {
	Reason string
	Nodes  []string
}

// differences collects the nodes for each reason, in the order of first appearance.
type differences struct {
	all   []Difference
	index map[string]int
}

func (d *differences) add(node string, reasons ...string) {
	for _, reason := range reasons {
		i, ok := d.index[reason]
		if !ok {
			if d.index == nil {
				d.index = make(map[string]int)
			}
			i, d.index[reason], d.all = len(d.all), len(d.all), append(d.all, Difference{Reason: reason})
		}
		if nodes := d.all[i].Nodes; len(nodes) == 0 || nodes[len(nodes)-1] != node {
			d.all[i].Nodes = append(nodes, node)
		}
	}
}

// Report is the result of Site.Compare.
type Report struct {
	// Rules has the differences between the rules perceus-1.9.3 and documented.
	Rules []Difference
	// Import has the differences between the old master and the new state directory, both under perceus-1.9.3.
	Import []Difference
}

// Compare finds the nodes that get other scripts. It runs none, because the scripts of Perceus may change files
// on the master. imported is the new state directory; if it is empty, Report.Import has only changed names.
func (s *Site) Compare(ctx context.Context, imported string) (_ Report, err error) {
	c := &comparison{}
	if c.old, err = s.copyOldTree(ctx); err != nil {
		return Report{}, err
	}
	defer func() { err = errors.Join(err, c.old.remove()) }()
	if imported != "" {
		if c.imported, err = openTree(imported); err != nil {
			return Report{}, err
		}
		defer c.imported.Close()
	}
	if err := c.nodes(ctx, s.Nodes); err != nil {
		return Report{}, err
	}
	return Report{Rules: c.rules.all, Import: c.changes.all}, nil
}

// copyOldTree makes a temporary state directory with the old master's scripts in place of its links. The caller
// removes it.
func (s *Site) copyOldTree(ctx context.Context) (t *tree, err error) {
	p := &planner{Site: s, flatten: true}
	if err := p.add(scripts, filepath.Join(s.Dir, scripts), 0); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "dominion-perceus-")
	if err != nil {
		return nil, err
	}
	if _, err = (Target{Dir: dir}).CopyFiles(ctx, p.plan.Files); err == nil {
		t, err = openTree(dir)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return t, nil
}

func (t *tree) remove() error { return errors.Join(t.Close(), os.RemoveAll(t.dir)) }

// tree is a state directory whose scripts are read once.
type tree struct {
	*nodescript.Tree
	dir   string
	texts map[string]summary // by path below nodescripts
}

// summary is what a comparison needs of a script's text.
type summary struct {
	sum [sha256.Size]byte
	mentions
}

func openTree(dir string) (*tree, error) {
	t, err := nodescript.Open(dir)
	return &tree{t, dir, make(map[string]summary)}, err
}

func (t *tree) summary(name string) summary {
	s, ok := t.texts[name]
	if !ok {
		text, _ := readStart(filepath.Join(t.dir, scripts, name)) // Explain has reported why a script is unreadable
		s.sum = sha256.Sum256(text)
		s.mentions = findMentions(text)
		t.texts[name] = s
	}
	return s
}

func (t *tree) states() []string {
	entries, _ := os.ReadDir(filepath.Join(t.dir, scripts)) // without the folder there are no states
	var states []string
	for _, e := range entries {
		if _, err := nodescript.ParseState(e.Name()); err == nil && !e.Type().IsRegular() {
			states = append(states, e.Name())
		}
	}
	return states
}

// hasOwn reports whether a node has scripts of its own. Perceus makes an empty folder for every node.
func (t *tree) hasOwn(state, node string) bool {
	entries, err := os.ReadDir(filepath.Join(t.dir, scripts, state, "node", node))
	return len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}

// comparison holds the trees and the results of Compare. imported may be nil.
type comparison struct {
	old, imported  *tree
	rules, changes differences
}

func (c *comparison) nodes(ctx context.Context, nodes []Node) error {
	states := c.old.states()
	if c.imported != nil {
		states = slices.Concat(states, c.imported.states())
	}
	slices.Sort(states)
	type key struct {
		group, vnfs, node string
		renamed           bool
	}
	for _, state := range slices.Compact(states) {
		known := make(map[key][2][]string) // most nodes have the same scripts
		for _, n := range nodes {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			k := key{group: n.OldGroup, vnfs: n.Fields[nodefile.VNFS], renamed: n.OldName != n.Name}
			if c.old.hasOwn(state, n.OldName) || c.imported != nil && c.imported.hasOwn(state, n.Name) {
				k.node = n.Name
			}
			reasons, ok := known[k]
			if !ok {
				var err error
				if reasons[0], reasons[1], err = c.node(n, state); err != nil {
					return fmt.Errorf("%s: %w", n.Origin, err)
				}
				known[k] = reasons
			}
			c.rules.add(n.Name, reasons[0]...)
			c.changes.add(n.Name, reasons[1]...)
		}
	}
	return nil
}

// node returns the reasons for Report.Rules and Report.Import.
func (c *comparison) node(n Node, state string) (rules, changes []string, err error) {
	old := n.asInPerceus()
	perceus, err := c.old.Explain(nodescript.Perceus193, old, state)
	if err != nil {
		return nil, nil, err
	}
	documented, err := c.old.Explain(nodescript.Documented, old, state)
	if err != nil {
		return nil, nil, err
	}
	rules = ruleReasons(state, perceus, documented)
	for _, f := range perceus {
		if f.Does != nodescript.Runs {
			continue
		}
		text := c.old.summary(f.Path(state))
		if text.uses("IPADDR") {
			rules = append(rules, f.Path(state)+" mentions $IPADDR, which Perceus leaves empty")
		}
		if text.uses("NODENAME") && n.OldName != n.Name {
			changes = append(changes, f.Path(state)+" uses $NODENAME, which is now converted to lower case")
		}
		if text.uses("GROUPNAME") && n.OldGroup != n.Fields[nodefile.Group] {
			changes = append(changes, fmt.Sprintf("%s uses $GROUPNAME, which changes from %q to %q", f.Path(state), n.OldGroup, n.Fields[nodefile.Group]))
		}
	}
	if c.imported == nil {
		return rules, changes, nil
	}
	now, err := c.imported.Explain(nodescript.Perceus193, n.ForScripts(), state)
	return rules, append(changes, c.importReasons(state, perceus, now)...), err
}

// asInPerceus returns the names by which the old master found the node's scripts.
func (n Node) asInPerceus() nodescript.Node {
	return nodescript.Node{Name: n.OldName, Group: folderName(n.OldGroup), VNFS: n.Fields[nodefile.VNFS]}
}

// ForScripts returns the node as scripts see it after the import.
func (n Node) ForScripts() nodescript.Node {
	return nodescript.Node{
		Name: n.Name, ID: n.Cards[0].MAC.String(), Group: n.Fields[nodefile.Group], VNFS: n.Fields[nodefile.VNFS],
		Enabled: n.Fields[nodefile.Enabled] == "true", Debug: int(n.Fields[nodefile.Debug][0] - '0'),
	}
}

func gives(f nodescript.Candidate) bool {
	return f.Does == nodescript.Runs || f.Does == nodescript.Sent
}

// ruleReasons describes the files that the two rule sets treat differently.
func ruleReasons(state string, perceus, documented []nodescript.Candidate) (reasons []string) {
	others := make(map[string]nodescript.Candidate)
	for _, f := range documented {
		others[f.Path(state)] = f
	}
	for _, f := range perceus {
		other, seen := others[f.Path(state)]
		var reason string
		switch {
		case !seen && gives(f):
			reason = "applies to nodes without a group or capsule only with the rule set perceus-1.9.3"
		case !seen:
		case other.Does == nodescript.Fails:
			reason = "stops the boot with the rule set \"documented\": " + other.Note
		case f.Does == nodescript.Sent:
			reason = "is not executable, so only the rule set perceus-1.9.3 sends it to the node"
		case f.Does == nodescript.Overridden && gives(other):
			reason = "is overridden by " + strings.Split(f.By, "/")[0] + "/ with the rule set perceus-1.9.3, but " +
				"runs with the rule set \"documented\""
		case gives(other) && f.Note != "":
			reason = "runs with the rule set \"documented\", but " + f.Note
		}
		if reason != "" {
			reasons = append(reasons, strings.ReplaceAll(f.Path(state), "//", "/")+" "+reason)
		}
	}
	return reasons
}

// importReasons describes the scripts that are new, missing or changed in the new state directory.
func (c *comparison) importReasons(state string, old, now []nodescript.Candidate) (reasons []string) {
	before := make(map[string]nodescript.Candidate)
	for _, f := range old {
		if gives(f) {
			before[f.Name] = f
		}
	}
	for _, f := range now {
		was, ok := before[f.Name]
		switch {
		case !gives(f):
			continue
		case !ok:
			reasons = append(reasons, f.Path(state)+" is not from Perceus")
		case was.Does != f.Does || c.old.summary(was.Path(state)).sum != c.imported.summary(f.Path(state)).sum:
			reasons = append(reasons, f.Path(state)+" differs from the original Perceus script")
		}
		delete(before, f.Name)
	}
	for _, f := range old {
		if _, missing := before[f.Name]; missing && gives(f) {
			reasons = append(reasons, f.Path(state)+" is missing, or cannot run")
		}
	}
	return reasons
}

// Run runs the scripts of the new state directory for each node and state, once under each rule set, and returns
// the nodes whose results differ. cfg.Rules and cfg.OnFailure are ignored. progress is called after each node.
func (s *Site) Run(ctx context.Context, cfg nodescript.Config, progress func(done int)) ([]Difference, error) {
	var assemblers [2]*nodescript.Assembler
	for i, rules := range []nodescript.Rules{nodescript.Perceus193, nodescript.Documented} {
		var err error
		cfg.Rules, cfg.OnFailure = rules, nodescript.ByRules
		if assemblers[i], err = nodescript.New(cfg); err != nil {
			return nil, err
		}
	}
	var d differences
	states := (&tree{dir: cfg.Statedir}).states()
	for i, n := range s.Nodes {
		for _, state := range states {
			perceus, err := assemblers[0].Assemble(ctx, n.ForScripts(), state)
			if err != nil {
				return nil, err
			}
			documented, err := assemblers[1].Assemble(ctx, n.ForScripts(), state)
			if err != nil {
				return nil, err
			}
			if string(perceus.Text) != nodescript.ScriptStart+string(documented.Text)+nodescript.ScriptEnd {
				d.add(n.Name, "in state "+state+", "+cmp.Or(documented.Failure, "the scripts produce different output"))
			}
		}
		progress(i + 1)
	}
	return d.all, nil
}
