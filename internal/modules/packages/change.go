package packages

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/internal/sys/turn"
	"dominion/module"
)

const maxNamed = 10 // packages in one error

func (m machine) install(ctx context.Context, env *module.Env, in InstallIn) (Changed, error) {
	m.skipUnavailable, m.releasever = in.SkipUnavailable, in.Releasever
	return m.act(ctx, env, order{
		refresh: in.Refresh, wait: in.LockWait, dry: in.DryRun, removeConflicts: in.RemoveConflicts,
		task: task{verb: "install", names: in.Names, downgrade: in.Downgrade, noRemove: in.NoRemove},
	})
}

func (m machine) upgrade(ctx context.Context, env *module.Env, in UpgradeIn) (Changed, error) {
	isImplied := in.Refresh == nil
	m.keepsLists = !isImplied && !*in.Refresh
	m.skipUnavailable = in.SkipUnavailable || isImplied // One dead mirror must not keep the fixes of the others out.
	m.releasever = in.Releasever
	return m.act(ctx, env, order{
		refresh: !m.keepsLists, wait: in.LockWait, dry: in.DryRun, all: len(in.Names) == 0,
		needsAllLists: !in.SkipUnavailable, removeConflicts: in.RemoveConflicts,
		task: task{verb: "upgrade", names: in.Names, security: in.Security, noRemove: in.NoRemove},
	})
}

func (m machine) remove(ctx context.Context, env *module.Env, in RemoveIn) (Changed, error) {
	return m.act(ctx, env, order{wait: in.LockWait, dry: in.DryRun, task: task{verb: "remove", names: in.Names, purge: in.Purge}})
}

// order is a task with its options.
type order struct {
	task
	refresh, dry bool
	all          bool // no names: all packages
	wait         time.Duration

	needsAllLists   bool // needsAllLists makes the order fail at its end if it has skipped a repository.
	removeConflicts bool
}

// needs reports whether the manager has work to do for a name.
func (o order) needs(name string, have inventory) bool {
	found := have.named(name)
	if o.verb != "install" {
		return found.has(Package.present) || o.purge && len(found) > 0
	}
	_, version, _ := strings.Cut(name, "=")
	return found.has(Package.unfinished) || !found.has(func(p Package) bool { return p.present() && (version == "" || p.Version == version) })
}

// covers reports whether the order names a package.
func (o order) covers(p Package) bool {
	return o.all || slices.ContainsFunc(o.names, func(name string) bool { return means(name, p.Name, p.Arch) })
}

// hasWork reports whether the order may change something.
func (o order) hasWork(have inventory) bool {
	return o.all || slices.ContainsFunc(o.names, func(name string) bool { return o.needs(name, have) })
}

func (m machine) act(ctx context.Context, env *module.Env, o order) (Changed, error) {
	unlock, err := turn.Lock(ctx, "packages")
	if err != nil {
		return Changed{}, err
	}
	defer unlock()

	mgr, err := m.manager(env)
	if err != nil {
		return Changed{}, err
	}
	s := &session{
		order: o, machine: m, mgr: mgr, wanted: o.names, touched: map[string]bool{}, out: Changed{Manager: mgr.name()},
	}
	if err := s.prepareLists(ctx); err != nil {
		return s.out, err
	}
	if err := s.begin(ctx); err != nil {
		return s.out, err
	}
	if err := s.resolveFiles(ctx); err != nil {
		return s.out, err
	}
	if err := s.resolveNames(ctx); err != nil {
		return s.out, err
	}
	if o.verb == "upgrade" { // A mistyped name must not look like a patched machine.
		s.out.warn("not installed", slices.DeleteFunc(slices.Clone(s.names), s.have.satisfies))
	}
	before, requested := s.have, s.have.where(Package.present).where(s.covers)
	planned, err := s.run(ctx)
	if !o.needsAllLists {
		s.out.Warning = joinSentences(s.skipped, s.out.Warning)
	}
	if errors.Is(err, process.ErrStillRunning) {
		return s.out, err
	}
	changes := planned
	if !o.dry {
		changes = difference(before.where(Package.present), s.have.where(Package.present))
		// Another program may have had the lock between two of our steps.
		changes = slices.DeleteFunc(changes, func(c Change) bool { return !s.touched[c.Name] && !s.touched[c.Name+"."+c.Arch] })
	}
	out := s.out.with(withStates(changes, before, s.have), before.where(Package.present))
	if o.verb != "remove" && !o.all { // An upgrade of all packages removes only those that have a successor.
		out.warn("this removes", listRemoved(out.Changes))
	}
	if err != nil && ctx.Err() != nil {
		return out, err
	}
	if err == nil {
		out.KeptBack = s.keptBack(changes)
		err = s.checkOutcome(ctx, before, out)
	}
	if err == nil && o.verb == "install" {
		out.MarkedManual, err = s.markRequested(ctx, requested)
		out.MarkedManual = slices.DeleteFunc(out.MarkedManual, func(word string) bool {
			// apt marks by itself what it changes, so only a dry run would list that.
			return slices.ContainsFunc(changes, func(c Change) bool { return means(word, c.Name, c.Arch) })
		})
		out.Changed = out.Changed || len(out.MarkedManual) > 0
	}
	return out, s.addGaps(s.explain(err, out.Held, s.have))
}

// expected returns the states that the packages have if the order succeeds.
func (o order) expected(have inventory) inventory {
	if o.verb == "remove" {
		return slices.DeleteFunc(slices.Clone(have), o.covers).finished(Package.unconfigured)
	}
	return have.finished(func(p Package) bool { return p.unconfigured() || p.lacksFiles() && o.covers(p) })
}

// unpackAgain returns the task that unpacks again the order's packages whose files are incomplete.
func (o order) unpackAgain(have inventory) task {
	again := task{verb: "install", reinstall: true, downgrade: o.downgrade, files: o.files}
	for _, p := range have.where(Package.lacksFiles) {
		if i := slices.IndexFunc(o.names, func(name string) bool { return means(name, p.Name, p.Arch) }); i >= 0 {
			again.names = append(again.names, o.names[i]) // the name may include a version
		} else if o.all && !p.Held {
			again.names = append(again.names, p.Name+":"+p.Arch)
		}
	}
	return again
}

// blocked returns the held packages that the order would otherwise change.
func (o order) blocked(have inventory, updates []Update) []string {
	held := have.where(Package.held).where(o.covers)
	if o.verb == "upgrade" {
		held = held.where(func(p Package) bool {
			return p.unfinished() || slices.ContainsFunc(updates, func(u Update) bool { return u.Name == p.Name })
		})
	}
	var names []string
	for _, p := range held[:min(len(held), maxHeld)] {
		if len(have.named(p.Name)) > 1 {
			p.Name += ":" + p.Arch
		}
		names = append(names, p.Name)
	}
	return names
}

// explain returns the order's error. Unlike apt-get, it names the held and unfinished packages.
func (o order) explain(err error, held []string, after inventory) error {
	var reasons, broken []string
	if len(held) > 0 && !o.all {
		reasons = append(reasons, fmt.Sprintf("held packages were not changed: %s; to release them, call "+
			"package.unhold %[1]s", few(held, " ")))
	}
	for _, p := range after.where(Package.unfinished) {
		if err != nil || o.covers(p) && !p.Held {
			broken = append(broken, p.Name+" is "+p.State)
		}
	}
	if len(broken) > 0 {
		reasons = append(reasons, "package "+few(broken, ", ")+"; fix the cause and call package.install or "+
			"package.remove for it")
	}
	if len(reasons) == 0 {
		return err
	}
	if err != nil {
		reasons = append(reasons, describeError(err))
	}
	return call.Errorf(call.Failed, "%s", strings.Join(reasons, ". "))
}

// few joins the first maxNamed words.
func few(words []string, separator string) string {
	if len(words) > maxNamed {
		return strings.Join(words[:maxNamed], separator) + " …"
	}
	return strings.Join(words, separator)
}
