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
	"time"

	"dominion/call"
	"dominion/internal/modules/run"
	"dominion/module"
)

// machine locates the package database. Tests use their own.
type machine struct {
	env  []string // added to the environment of all programs
	dnf  []string // added to the arguments of dnf
	rpm  []string // added to the arguments of rpm
	only string   // "apt" or "dnf"; empty: detect it
}

var here machine

// slowStop gives apt and dnf time to stop cleanly.
var slowStop = run.Runner{Grace: 30 * time.Second, Cancel: 30 * time.Second, Idle: run.System.Idle, Cgroup: run.System.Cgroup}

const lockTick = 500 * time.Millisecond // retry interval for the lock

// missing implements Module.Missing.
func (m machine) missing() string {
	if _, err := m.manager(nil); err != nil {
		return noManager
	}
	return ""
}

const noManager = "this machine has neither apt nor dnf (looked for apt-get with dpkg-query, and dnf with rpm)"

// manager detects the package manager. On a machine with both, apt wins if dpkg's database is not empty.
func (m machine) manager(env *module.Env) (manager, error) {
	apt, aptErr := run.Find("apt-get")
	query, queryErr := run.Find("dpkg-query")
	dnf, dnfErr := run.Find("dnf5", "dnf")
	rpm, rpmErr := run.Find("rpm")
	info, err := os.Stat("/var/lib/dpkg/status")
	byApt := errors.Join(aptErr, queryErr) == nil && (m.only == "apt" || m.only == "" && err == nil && info.Size() > 0)
	switch {
	case byApt:
		cache, err := run.Find("apt-cache")
		return &aptManager{tools: tools{m: m, env: env}, apt: apt, cache: cache, query: query}, err
	case errors.Join(dnfErr, rpmErr) == nil && m.only != "apt":
		return &dnfManager{tools: tools{m: m, env: env}, dnf: dnf, rpm: rpm}, nil
	}
	return nil, call.Errorf(call.Failed, noManager)
}

// tools runs the programs of a manager.
type tools struct {
	m   machine
	env *module.Env
}

func (t tools) output(ctx context.Context, file string, args ...string) (string, error) {
	c := run.Tool(t.env, file, args...)
	c.Env = run.Environment(append([]string{
		"DEBIAN_FRONTEND=noninteractive", "APT_LISTCHANGES_FRONTEND=none", "NEEDRESTART_MODE=l", "COLUMNS=200",
	}, t.m.env...)...)
	c.KeepStdout = 16 << 20 // a large machine has some 5000 packages
	out, err := slowStop.Output(ctx, c)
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
	if out.Packages == nil {
		out.Packages = []Package{}
	}
	return out, nil
}

// known returns the manager and its sorted inventory.
func (m machine) known(ctx context.Context, env *module.Env) (manager, inventory, error) {
	mgr, err := m.manager(env)
	if err != nil {
		return nil, nil, err
	}
	all, err := mgr.list(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("list packages: %w", err)
	}
	slices.SortFunc(all, func(a, b Package) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Arch, b.Arch), cmp.Compare(a.Version, b.Version))
	})
	return mgr, all, nil
}

func (m machine) installed(ctx context.Context, env *module.Env, in NamesIn) (Installed, error) {
	_, all, err := m.known(ctx, env)
	if err != nil {
		return Installed{}, err
	}
	out := Installed{All: true}
	for _, name := range in.Names {
		s := all.state(name)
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

func (m machine) pending(ctx context.Context, env *module.Env, in PendingIn) (Pending, error) {
	mgr, have, err := m.known(ctx, env)
	if err != nil {
		return Pending{}, err
	}
	if in.Refresh {
		if err := m.retryLocked(ctx, mgr, time.Minute, mgr.refresh); err != nil {
			return Pending{}, fmt.Errorf("fetch the lists: %w", err)
		}
	}
	all, err := mgr.pending(ctx)
	if err != nil {
		return Pending{}, fmt.Errorf("look for newer versions: %w", err)
	}
	slices.SortFunc(all, func(a, b Update) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Arch, b.Arch)) })
	out := Pending{Manager: mgr.name(), Updates: all[:min(len(all), maxUpdates)], Cut: max(0, len(all)-maxUpdates)}
	if out.Updates == nil {
		out.Updates = []Update{}
	}
	held, err := mgr.heldBack(ctx, have)
	if err != nil {
		return Pending{}, err
	}
	out.Held, out.Cut = held[:min(len(held), maxHeld)], out.Cut+max(0, len(held)-maxHeld)
	return out, nil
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
	return c
}

// retryLocked retries f while another program holds the lock, for at most limit.
func (m machine) retryLocked(ctx context.Context, mgr manager, limit time.Duration, f func(context.Context) error) error {
	late := time.NewTimer(limit)
	defer late.Stop()
	tick := time.NewTicker(lockTick)
	defer tick.Stop()
	for {
		err := f(ctx)
		if err == nil || !mgr.locked(err) {
			return err
		}
		select {
		case <-tick.C:
		case <-late.C:
			return fmt.Errorf("another program has held the packages' lock for %s: %w", limit, err)
		case <-ctx.Done():
			return fmt.Errorf("another program holds the packages' lock (%v): %w", err, context.Cause(ctx))
		}
	}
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
