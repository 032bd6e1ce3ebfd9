package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/module"
)

const maxNamed = 10 // packages in one error

func (m machine) install(ctx context.Context, env *module.Env, in InstallIn) (Changed, error) {
	return m.act(ctx, env, order{
		refresh: in.Refresh, wait: in.LockWait, dry: in.DryRun, task: task{verb: "install", names: in.Names, downgrade: in.Downgrade},
	})
}

func (m machine) upgrade(ctx context.Context, env *module.Env, in UpgradeIn) (Changed, error) {
	return m.act(ctx, env, order{
		refresh: in.Refresh, wait: in.LockWait, dry: in.DryRun, all: len(in.Names) == 0, task: task{verb: "upgrade", names: in.Names},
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

func (m machine) act(ctx context.Context, env *module.Env, o order) (Changed, error) {
	mgr, before, err := m.known(ctx, env)
	if err != nil {
		return Changed{}, err
	}
	out := Changed{Manager: mgr.name()}
	if o.refresh {
		if err := m.retryLocked(ctx, mgr, o.wait, mgr.refresh); err != nil {
			return out, fmt.Errorf("fetch the lists: %w", err)
		}
	}
	have, err := m.configure(ctx, mgr, o, before)
	if err != nil {
		return out, err
	}
	o.names = slices.DeleteFunc(slices.Clone(o.names), func(name string) bool { return !o.needs(name, have) })
	if out.Held, err = o.blocked(ctx, mgr, have); err != nil {
		return out, err
	}
	o.names = slices.DeleteFunc(o.names, func(name string) bool { return have.named(name).has(Package.held) })
	var changes []Change
	after := have
	switch {
	case len(o.names) == 0 && !o.all:
	case o.dry:
		changes, err = mgr.plan(ctx, o.task)
		if err == nil {
			after = o.expected(have)
		}
	default:
		if err = m.do(ctx, mgr, o, have); ctx.Err() != nil {
			return out, err
		}
		var listErr error
		if after, listErr = mgr.list(ctx); listErr != nil {
			return out, cmp.Or(err, fmt.Errorf("list packages: %w", listErr))
		}
		changes = difference(before.where(Package.present), after.where(Package.present))
	}
	return out.with(withStates(changes, before, after), before.where(Package.present)), o.explain(err, out.Held, after)
}

// configure finishes unpacked packages if the order wants one of them, and returns the new inventory.
// apt-get alone leaves triggers pending, and refuses all work after dpkg was interrupted.
func (m machine) configure(ctx context.Context, mgr manager, o order, have inventory) (inventory, error) {
	if o.verb == "remove" || !have.where(Package.unfinished).has(o.covers) {
		return have, nil
	}
	if o.dry {
		return have.finished(Package.unconfigured), nil
	}
	// Ignore other failures: apt-get may fix them with a dependency or a newer version, or else reports
	// them.
	if err := m.retryLocked(ctx, mgr, o.wait, mgr.configure); err != nil && mgr.locked(err) {
		return nil, err
	}
	return mgr.list(ctx)
}

// expected returns the states that the packages have if the order succeeds.
func (o order) expected(have inventory) inventory {
	if o.verb == "remove" {
		return slices.DeleteFunc(slices.Clone(have), o.covers).finished(Package.unconfigured)
	}
	return have.finished(func(p Package) bool { return p.unconfigured() || p.lacksFiles() && o.covers(p) })
}

// do carries out the order. It first reinstalls the packages whose files are incomplete.
func (m machine) do(ctx context.Context, mgr manager, o order, have inventory) error {
	again := task{verb: "install", reinstall: true, downgrade: o.downgrade}
	for _, p := range have.where(Package.lacksFiles) {
		if i := slices.IndexFunc(o.names, func(name string) bool { return means(name, p.Name, p.Arch) }); i >= 0 {
			again.names = append(again.names, o.names[i]) // the name may include a version
		} else if o.all && !p.Held {
			again.names = append(again.names, p.Name+":"+p.Arch)
		}
	}
	return m.retryLocked(ctx, mgr, o.wait, func(ctx context.Context) error {
		if o.verb != "remove" && len(again.names) > 0 {
			if err := mgr.do(ctx, again); err != nil {
				return err
			}
		}
		return mgr.do(ctx, o.task)
	})
}

// blocked returns the held packages that the order would otherwise change.
func (o order) blocked(ctx context.Context, mgr manager, have inventory) ([]string, error) {
	held := have.where(Package.held).where(o.covers)
	if o.verb == "upgrade" {
		updates, err := mgr.heldBack(ctx, held)
		if err != nil {
			return nil, err
		}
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
	return names, nil
}

// explain returns the order's error. Unlike apt-get, it names the held and unfinished packages.
func (o order) explain(err error, held []string, after inventory) error {
	var reasons, broken []string
	if len(held) > 0 && !o.all {
		reasons = append(reasons, fmt.Sprintf("held, and not changed: %s; to lift the hold: apt-mark unhold %[1]s", few(held, " ")))
	}
	for _, p := range after.where(Package.unfinished) {
		if err != nil || o.covers(p) && !p.Held {
			broken = append(broken, p.Name+" is "+p.State)
		}
	}
	if len(broken) > 0 {
		reasons = append(reasons, "package "+few(broken, ", ")+"; mend the cause and call package.install for it, or package.remove")
	}
	if len(reasons) == 0 {
		return err
	}
	if e, ok := errors.AsType[*call.Error](err); ok {
		reasons = append(reasons, e.Detail)
	} else if err != nil {
		reasons = append(reasons, err.Error())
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
