package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/deploy/install/ansible"
	"dominion/internal/deploy/install/ssh"
	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// installHost is one machine of dominion install.
type installHost struct {
	ssh.Machine
	source  *ansible.Host // source is nil without an inventory.
	groups  []string
	started bool
	result  ssh.Result // without a status until the machine is done, or is found unusable
}

// hostPool holds the machines among which targets choose.
type hostPool struct {
	hosts   map[string]*installHost // by machine name
	groups  map[string][]string     // the members
	invalid []*installHost          // their names cannot be machine names
	project ansible.Project

	caseConflicts map[string][]string // caseConflicts has the inventory's groups that become one, by its name.
	usedGroups    []string            // usedGroups has those that the command's targets name.
}

var userInTarget = lazyregexp.New(`^([\w.-]+)@(.+)$`)

// machineName returns the name under which a host enrols. Inventories and ssh allow underscores; host names do not.
func machineName(host string) (string, error) { return input.Name(strings.ReplaceAll(host, "_", "-")) }

// installHosts returns the machines that the command line names, sorted by name.
func (a *app) installHosts(ctx context.Context, f *installFlags, words []string) ([]*installHost, error) {
	pool := &hostPool{hosts: map[string]*installHost{}}
	find, chosen := pool.add, map[string]*installHost{}
	if f.inventory != "" {
		warnings, err := pool.read(a.Stdin, f.inventory, a.Getenv)
		if err != nil {
			return nil, cli.Usagef("%v", err)
		}
		for _, w := range warnings {
			a.Note("dominion install: %s", w)
		}
		if find = pool.resolve; len(words) == 0 {
			words = []string{"*"}
			for _, h := range pool.invalid {
				chosen[h.Name] = h
			}
		}
	}
	for _, word := range words {
		user := ""
		if m := userInTarget().FindStringSubmatch(word); m != nil {
			user, word = m[1], m[2]
		}
		names, err := find(word)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			h := pool.hosts[name]
			h.User, chosen[name] = cmp.Or(user, h.User), h
		}
	}
	if f.exclude != "" {
		left, err := pool.match(f.exclude)
		if err != nil {
			return nil, err
		}
		for _, name := range left.Names {
			delete(chosen, name)
		}
	}
	if err := pool.checkExclusions(ctx, words, f.exclude); err != nil {
		return nil, err
	}
	if len(pool.hosts)+len(pool.invalid) == 0 && f.inventory != "" {
		return nil, cli.ExitWith(cli.ExitNoMatch, "--inventory "+f.inventory+": the inventory contains no hosts")
	} else if len(chosen) == 0 {
		return nil, cli.ExitWith(cli.ExitNoMatch, "no machines to install: none matches, or all are excluded")
	}
	hosts := slices.SortedFunc(maps.Values(chosen), func(x, y *installHost) int { return strings.Compare(x.Name, y.Name) })
	for _, h := range hosts {
		h.applyInventory(f.user)
		h.applyFlags(f, pool.project)
	}
	mistake.Report(ctx, pool.findMergedGroups(hosts)...)
	return hosts, nil
}

// findMergedGroups returns a likely mistake for each conflict of case in a group that the command reads or writes.
func (p *hostPool) findMergedGroups(chosen []*installHost) (texts []string) {
	used := slices.Clone(p.usedGroups)
	for _, h := range chosen {
		used = append(used, h.groups...)
	}
	slices.Sort(used)

	for _, name := range slices.Compact(used) {
		if groups := p.caseConflicts[name]; groups != nil {
			texts = append(texts, fmt.Sprintf("the groups %s differ only in case, so they are merged into @%s; "+
				"rename one in the inventory", strings.Join(groups, " and "), name))
		}
	}
	return texts
}

// applyInventory reads how Ansible reaches the host. A user in the target wins over the inventory's, and flagUser
// only over a template.
func (h *installHost) applyInventory(flagUser string) {
	if h.source == nil {
		return
	}

	c, err := h.source.WithUser(cmp.Or(h.User, flagUser)).Connection()
	h.Machine = ssh.Machine{
		Name: h.Name, Address: c.Address, User: cmp.Or(h.User, c.User), Port: c.Port, Args: c.Args,
		SudoPassword: c.SudoPassword, OtherBecome: c.OtherBecome,
	}
	if h.result.Status == 0 {
		h.skipFor(err)
	}
}

// applyFlags fills in what the inventory has left open, from the flags or else from Ansible's settings. It checks the
// outcome.
func (h *installHost) applyFlags(f *installFlags, defaults ansible.Project) {
	if h.User = cmp.Or(h.User, f.user, defaults.User); h.Port == "" && f.port != 0 {
		h.Port = strconv.Itoa(int(f.port))
	}
	h.Port = cmp.Or(h.Port, defaults.Port)
	if defaults.KeyFile != "" && f.identity == "" && !slices.Contains(h.Args, "-i") {
		h.Args = append(h.Args, "-i", defaults.KeyFile)
	}
	if !f.groups {
		h.groups = nil
	}
	if h.result.Status == 0 {
		h.skipFor(h.Check())
	}
}

// skipFor marks a machine that cannot be tried, unless err is nil.
func (h *installHost) skipFor(err error) {
	if err != nil {
		h.result = ssh.Result{Status: call.Skipped, Reason: err.Error()}
	}
}

// add puts the names and ranges of a word into the pool, and returns their machine names.
func (p *hostPool) add(word string) (names []string, err error) {
	addresses := input.List(word) // as typed, because case matters in ssh's configuration
	switch {
	case strings.ContainsAny(word, "*?@"):
		return nil, cli.Usagef("%q: a glob or group needs --inventory; without an inventory, use names and ranges",
			word)
	case strings.Contains(word, "/"), slices.Contains([]string{".ini", ".yml", ".yaml"}, filepath.Ext(word)):
		return nil, cli.Usagef("%q looks like a file; to read it as an inventory, use: --inventory %[1]s", word)
	case strings.Contains(word, ":"):
		return nil, cli.Usagef("%q is not a name or a range such as web[01-50]; to specify a port, use --port", word)
	case strings.Contains(word, "["):
		if addresses, err = target.ReadList(word); err != nil {
			return nil, cli.Usagef("%v", err)
		}
	}
	for _, address := range addresses {
		name, err := machineName(address)
		if err != nil {
			return nil, cli.Usagef("%v", err)
		}
		p.hosts[name], names = &installHost{Machine: ssh.Machine{Name: name, Address: address}}, append(names, name)
	}
	return names, nil
}

// readInventory reads a file, a folder, or standard input for "-".
func readInventory(stdin io.Reader, file string, project ansible.Project) (*ansible.Inventory, error) {
	text, err := cli.ReadText(stdin, file, ansible.MaxSize)
	switch {
	case errors.Is(err, syscall.EISDIR) && file != "-":
		return ansible.ParseFolder(file, project)
	case err != nil:
		return nil, fmt.Errorf("--inventory %s: %w", file, err)
	case file == "-":
		return ansible.Parse("standard input", text, "", project)
	}
	return ansible.Parse(file, text, filepath.Dir(file), project)
}

// read fills the pool from an inventory.
func (p *hostPool) read(stdin io.Reader, file string, getenv func(string) string) (warnings []string, err error) {
	if p.project, err = ansible.LoadProject(".", getenv); err != nil {
		return nil, err
	}
	inv, err := readInventory(stdin, file, p.project)
	if err != nil {
		return nil, err
	}
	p.groups, warnings = map[string][]string{}, slices.Concat(p.project.Warnings, inv.Warnings)
	p.caseConflicts = inv.FindCaseConflicts()
	groupNames := map[string]string{}
	for _, g := range inv.Groups {
		if name, err := target.GroupName(g); err != nil {
			warnings = append(warnings, fmt.Sprintf("the group %.80q is skipped: %v", g, err))
		} else {
			groupNames[g], p.groups[name] = name, nil
		}
	}
	spelt := map[string]string{}
	for _, from := range inv.Hosts {
		h, valid := hostOf(from, groupNames)
		if !valid {
			p.invalid = append(p.invalid, h)
			continue
		}
		if other, taken := spelt[h.Name]; taken {
			return nil, fmt.Errorf("%s: %q and %q would both be the machine %s; rename one", file, other, from.Name, h.Name)
		}
		p.hosts[h.Name], spelt[h.Name] = h, from.Name
		for _, g := range append([]string{ansible.All}, h.groups...) {
			p.groups[g] = append(p.groups[g], h.Name)
		}
		if len(from.Groups) == 0 {
			p.groups[ansible.Ungrouped] = append(p.groups[ansible.Ungrouped], h.Name)
		}
	}
	return warnings, nil
}

// hostOf converts a host of an inventory. valid reports whether it has a machine name.
func hostOf(from ansible.Host, groupNames map[string]string) (h *installHost, valid bool) {
	h = &installHost{source: &from}
	for _, g := range from.Groups {
		if name := groupNames[g]; name != "" && !slices.Contains(h.groups, name) {
			h.groups = append(h.groups, name)
		}
	}
	var err error
	if h.Name, err = machineName(from.Name); err != nil {
		h.Name = from.Name
		h.skipFor(errors.New("not a valid machine name; in the inventory, use NAME ansible_host=ADDRESS"))
	}
	return h, err == nil
}

// checkExclusions warns of excluded names that the pool lacks.
func (p *hostPool) checkExclusions(ctx context.Context, words []string, exclude string) error {
	lookup := func(_ context.Context, expr string) (target.Result, error) { return p.match(expr) }
	if _, err := mistake.CheckTarget(ctx, "*", spellAsMachines(exclude), lookup); err != nil {
		return err
	}
	for _, word := range words {
		if m := userInTarget().FindStringSubmatch(word); m != nil {
			word = m[2]
		}
		if _, err := mistake.CheckTarget(ctx, spellAsMachines(word), "", lookup); err != nil {
			return err
		}
	}
	return nil
}

// spellAsMachines replaces the underscores that an inventory allows in the names of a target.
func spellAsMachines(word string) string {
	return namesInTarget().ReplaceAllStringFunc(word, func(s string) string {
		if s[0] == '@' {
			return s
		}
		return strings.ReplaceAll(s, "_", "-")
	})
}

// match applies a target to the pool. Names may be spelt as in the inventory.
func (p *hostPool) match(word string) (target.Result, error) {
	e, err := target.Parse(spellAsMachines(word))
	if err != nil {
		return target.Result{}, cli.Usagef("%v", err)
	}
	p.usedGroups = append(p.usedGroups, e.Groups()...)
	for _, g := range e.Groups() {
		if _, ok := p.groups[g]; !ok {
			return target.Result{}, cli.ExitWith(cli.ExitNoMatch, "the inventory has no group "+g+"; --dry-run lists its hosts and groups")
		}
	}
	return e.Resolve(target.Env{Known: slices.Collect(maps.Keys(p.hosts)), Group: func(name string) ([]string, bool) { return p.groups[name], true }})
}

var namesInTarget = lazyregexp.New(`@?[\w.-]+`)

// resolve returns the hosts of the inventory that a target names.
func (p *hostPool) resolve(word string) ([]string, error) {
	r, err := p.match(word)
	if err != nil || len(r.Unknown) == 0 {
		return r.Names, err
	}
	text := "the inventory has no host " + phrase.FoldedNames(r.Unknown)
	if _, isGroup := p.groups[strings.ToLower(word)]; isGroup {
		text += "; to select the group, use @" + word
	}
	return nil, cli.ExitWith(cli.ExitNoMatch, text)
}

// complete offers the hosts and groups of the inventory.
func (f *installFlags) complete(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	p := &hostPool{hosts: map[string]*installHost{}}
	if _, err := p.read(strings.NewReader(""), f.inventory, os.Getenv); err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	words := slices.Sorted(maps.Keys(p.hosts))
	for _, g := range slices.Sorted(maps.Keys(p.groups)) {
		words = append(words, "@"+g)
	}
	return words, cobra.ShellCompDirectiveNoFileComp
}

// installHostDoc is the JSON form of a machine in a dry run.
type installHostDoc struct {
	Machine string   `json:"machine"`
	Address string   `json:"address"`
	User    string   `json:"user"` // empty: ssh decides, as for the port
	Port    string   `json:"port"`
	Groups  []string `json:"groups"`
	Problem string   `json:"problem,omitempty"` // why it would be skipped
}

func (a *app) listInstallHosts(hosts []*installHost) error {
	var docs []installHostDoc
	for _, h := range hosts {
		docs = append(docs, installHostDoc{h.Name, h.Address, h.User, h.Port, append([]string{}, h.groups...), h.result.Reason})
	}
	return cli.List(a.App, "machines", docs, []string{"MACHINE", "ADDRESS", "USER", "PORT", "GROUPS", "PROBLEM"}, func(d installHostDoc) []string {
		return []string{d.Machine, d.Address, d.User, d.Port, strings.Join(d.Groups, ","), d.Problem}
	})
}

// mayBeHost doubts only the verbs that list, because nothing knows a host before it is installed.
func mayBeHost(_ *cli.App, cmd *cobra.Command, word string) (bool, error) {
	return cmd.Flags().Changed("inventory") || word != "help" && !cli.IsListVerb(word), nil
}
