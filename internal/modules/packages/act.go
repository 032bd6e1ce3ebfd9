package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/module"
)

// machine locates the package database. Tests use their own.
type machine struct {
	root   string   // prefix of the files that are read without a program
	env    []string // added to the environment of all programs
	dnf    []string // added to the arguments of dnf
	zypper []string // added to the arguments of zypper
	rpm    []string // added to the arguments of rpm
	only   string   // "apt", "dnf", "zypper" or "rpm"; empty: detect it

	skipUnavailable bool   // of one call: go on without a repository that cannot be reached
	releasever      string // of one call: the release of Amazon Linux whose repositories it uses
	keepsLists      bool   // of one call: use the lists that the machine has, even if they have expired
	cacheOnly       bool   // of one scan: fetch nothing
}

var here machine

// missing implements Module.Missing.
func (m machine) missing() string {
	if _, err := m.database(nil); err != nil {
		return noManager
	}
	return ""
}

const noManager = "this machine has no apt, dnf or zypper (apt needs apt-get and dpkg-query; dnf and zypper need rpm)"

// manager returns the package manager, or an error if the machine has only rpm.
func (m machine) manager(env *module.Env) (manager, error) {
	db, err := m.database(env)
	if mgr, ok := db.(manager); ok || err != nil {
		return mgr, err
	}
	return nil, call.Errorf(call.Failed, noManager)
}

// database detects the package manager, or else rpm. On a machine with several, apt wins if dpkg's database is not
// empty, then zypper on SUSE, and then dnf.
func (m machine) database(env *module.Env) (database, error) {
	t := tools{m: m, env: env}
	apt, aptErr := process.Find("apt-get")
	query, queryErr := process.Find("dpkg-query")
	info, err := os.Stat("/var/lib/dpkg/status")
	if errors.Join(aptErr, queryErr) == nil && (m.only == "apt" || m.only == "" && err == nil && info.Size() > 0) {
		cache, err := process.Find("apt-cache")
		return &aptManager{tools: t, apt: apt, cache: cache, query: query}, err
	}

	rpm, err := process.Find("rpm")
	if err != nil || m.only == "apt" {
		return nil, call.Errorf(call.Failed, noManager)
	}
	db := rpmDatabase{tools: t, rpm: rpm}
	dnf, dnfErr := process.Find("dnf", "dnf5")
	zypper, zypperErr := process.Find("zypper")
	hasDnf := dnfErr == nil && cmp.Or(m.only, "dnf") == "dnf"
	hasZypper := zypperErr == nil && cmp.Or(m.only, "zypper") == "zypper"
	switch {
	case hasZypper && (!hasDnf || m.isSUSE()):
		return &zypperManager{rpmDatabase: db, zypper: zypper}, nil
	case hasDnf:
		return &dnfManager{rpmDatabase: db, dnf: dnf, dialect: dialectOf(dnf)}, nil
	}
	return db, nil
}

// tools runs the programs of a manager.
type tools struct {
	m   machine
	env *module.Env
}

func (t tools) command(file string, args ...string) process.Command {
	c := process.Tool(t.env, file, args...)
	c.Env = process.Environment(append([]string{
		"DEBIAN_FRONTEND=noninteractive", "APT_LISTCHANGES_FRONTEND=none", "NEEDRESTART_MODE=l", "COLUMNS=200",
		"ZYPPER_USE_TRANSACTIONAL_WRAPPER=0", // It would change a new snapshot, where no list would show the change.
	}, t.m.env...)...)
	c.KeepStdout = 16 << 20 // a large machine has some 5000 packages
	return c
}

// output runs a program that changes no package, and so may be stopped at any time.
func (t tools) output(ctx context.Context, file string, args ...string) (string, error) {
	out, err := process.System.Output(ctx, t.command(file, args...))
	return string(out), err
}

// transaction runs a program that changes packages. It runs to its end, whatever happens to the call.
func (t tools) transaction(ctx context.Context, file string, args ...string) (string, error) {
	c := t.command(file, args...)
	c.Env = append(c.Env, ownMark)
	out, err := process.Detached(ctx, c)
	return string(out), err
}

func (m machine) list(ctx context.Context, env *module.Env, in ListIn) (Packages, error) {
	if _, err := path.Match(in.Pattern, ""); err != nil {
		return Packages{}, call.Errorf(call.Invalid, "pattern %q: %v", in.Pattern, err)
	}
	mgr, all, err := m.known(ctx, env)
	if err != nil {
		return Packages{}, err
	}
	all = slices.DeleteFunc(all, func(p Package) bool { ok, _ := path.Match(in.Pattern, p.Name); return !ok || p.removed() })
	out := Packages{Manager: mgr.name(), Packages: all[:min(len(all), maxPackages)], Cut: max(0, len(all)-maxPackages)}
	out.Busy = mgr.holder(ctx).program
	if out.Packages == nil {
		out.Packages = []Package{}
	}
	return out, nil
}

// known returns the database and its sorted inventory.
func (m machine) known(ctx context.Context, env *module.Env) (database, inventory, error) {
	mgr, err := m.database(env)
	if err != nil {
		return nil, nil, err
	}
	all, err := listSorted(ctx, mgr)
	return mgr, all, err
}

// listWith returns one of the lists of a database.
func listWith(
	ctx context.Context, db database, list func(database, context.Context) ([]Package, error),
) (inventory, error) {
	all, err := list(db, ctx)
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	if _, hasManager := db.(manager); !hasManager && len(all) == 0 { // rpm is only a tool there, as on Arch Linux.
		return nil, call.Errorf(call.Failed, noManager)
	}
	return all, nil
}

func listSorted(ctx context.Context, db database) (inventory, error) {
	all, err := listWith(ctx, db, database.list)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b Package) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Arch, b.Arch), cmp.Compare(a.Version, b.Version))
	})
	return all, nil
}

func (m machine) installed(ctx context.Context, env *module.Env, in NamesIn) (Installed, error) {
	mgr, all, err := m.known(ctx, env)
	if err != nil {
		return Installed{}, err
	}
	aliases, err := findAliases(ctx, mgr, all, in.Names)
	if err != nil {
		return Installed{}, err
	}

	out := Installed{All: true, Busy: mgr.holder(ctx).program}
	for _, name := range in.Names {
		s := all.state(name)
		if a, isAlias := aliases[name]; isAlias {
			s = a.packages.state(a.packages[0].Name)
			s.Name, s.ProvidedBy = name, s.Name
		}
		out.All = out.All && s.Installed
		out.Packages = append(out.Packages, s)
	}
	return out, nil
}

// versions returns the versions of each name.
func versions(all []Package) map[string][]string {
	v := map[string][]string{}
	for _, p := range all {
		v[p.Name] = append(v[p.Name], p.Version)
	}
	return v
}

// with adds the changes to an answer, sorted and cut to maxChanges. A change that names no version gets
// the installed one.
func (c Changed) with(changes []Change, before []Package) Changed {
	have := versions(before)
	for i, x := range changes {
		if v := have[x.Name]; x.From == "" && x.To == "" && len(v) > 0 {
			changes[i].From = v[len(v)-1]
		}
	}
	slices.SortFunc(changes, func(a, b Change) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Arch, b.Arch), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	c.Changed, c.Changes = len(changes) > 0, changes[:min(len(changes), maxChanges)]
	c.Cut = len(changes) - len(c.Changes)
	return c
}

// difference returns the changes between two lists of installed packages.
func difference(before, after []Package) []Change {
	type key struct{ name, arch string }
	gone, came := map[key][]string{}, map[key][]string{}
	for _, p := range before {
		gone[key{p.Name, p.Arch}] = append(gone[key{p.Name, p.Arch}], p.Version)
	}
	for _, p := range after {
		k := key{p.Name, p.Arch}
		if i := slices.Index(gone[k], p.Version); i >= 0 {
			gone[k] = slices.Delete(gone[k], i, i+1)
		} else {
			came[k] = append(came[k], p.Version)
		}
	}
	var changes []Change
	keys := slices.Collect(maps.Keys(gone))
	for k := range came {
		if _, ok := gone[k]; !ok {
			keys = append(keys, k)
		}
	}
	for _, k := range keys {
		old, fresh := gone[k], came[k]
		for i := range max(len(old), len(fresh)) { // several versions can be installed at once, as with kernels
			c := Change{Name: k.name, Arch: k.arch}
			if i < len(old) {
				c.From = old[i]
			}
			if i < len(fresh) {
				c.To = fresh[i]
			}
			changes = append(changes, c)
		}
	}
	return changes
}
