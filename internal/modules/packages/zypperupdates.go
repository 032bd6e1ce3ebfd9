package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

func (z *zypperManager) describeLists(context.Context) listState {
	var repos [][]string
	for _, alias := range z.listRepos() {
		repos = append(repos, []string{z.findCache(alias) + "/repodata/repomd.xml", z.findCache(alias) + "/content"})
	}
	return listState{date: findOldestRepo(repos)}
}

func (z *zypperManager) withoutSkipping() manager {
	if !z.m.skipUnavailable {
		return nil
	}
	strict := *z
	strict.m.skipUnavailable = false
	return &strict
}

// query runs a command whose answer is wrong without the lists of all repositories.
func (z *zypperManager) query(ctx context.Context, words ...string) (zypperStream, error) {
	stream, err := z.ask(ctx, words...)
	switch {
	case ignoreStatus(err, zypperSkipped) != nil:
		return stream, err
	case err != nil && !z.m.skipUnavailable:
		return stream, fmt.Errorf("%s: %w", fetchLists, err)
	}
	return stream, nil
}

// listRepos returns the enabled repositories. The command zypper repos would ask the servers of plugin services.
func (z *zypperManager) listRepos() []string { return z.m.listEnabledRepos("/etc/zypp/repos.d/*.repo") }

func (z *zypperManager) findCache(alias string) string {
	return z.m.root + zypperCache + strings.ReplaceAll(alias, "/", "_")
}

// checkCache fails if a list is missing. zypper would fetch that even with --no-refresh.
func (z *zypperManager) checkCache() error {
	for _, alias := range z.listRepos() {
		if files, _ := os.ReadDir(z.findCache(alias)); len(files) == 0 {
			return fmt.Errorf("zypper has no package list for the repository %s; fetch it with package.pending "+
				"refresh=true", alias)
		}
	}
	return nil
}

var errNoRepos = errors.New("zypper has no enabled repository, so it cannot find updates; on SLES, register the " +
	"system first")

// available also gives each update its reason, if an upgrade leaves it out.
func (z *zypperManager) available(ctx context.Context, have inventory, security bool) (o offer, err error) {
	if z.m.cacheOnly {
		if err := z.checkCache(); err != nil {
			return o, err
		}
	}
	o.updates, err = z.listUpdates(ctx, have)
	if err == nil && len(z.listRepos()) == 0 { // Only now, because zypper may just have got some from a service.
		err = errNoRepos
	}
	if err != nil || !security {
		return o, err
	}

	needed, err := z.findFixes(ctx)
	o.security, o.updates = true, slices.DeleteFunc(o.updates, func(u Update) bool { return !needed.isLackedBy(u) })
	for _, u := range o.updates { // An upgrade may stop short of the fix, as at a preferred repository's version.
		fixed := cmp.Or(needed[u.Name+"."+u.Arch], needed[u.Name])
		if u.Reason == "" && u.ReplacedBy == "" && needed.isLackedBy(Update{Name: u.Name, Arch: u.Arch, From: u.To}) {
			u.To, u.Reason = fixed, "dependencies"
			o.updates = append(o.updates, u)
		}
	}
	return o, err
}

// listUpdates joins all newer versions with the plan of an upgrade, which alone knows replacements and what is
// left out.
func (z *zypperManager) listUpdates(ctx context.Context, have inventory) (updates []Update, _ error) {
	newer, err := z.query(ctx, "list-updates", "--all")
	if err != nil {
		return nil, err
	}
	planned, err := z.query(ctx, z.verb(task{verb: "upgrade"}, "--dry-run")...)
	if err != nil {
		return nil, err
	}
	locks, err := z.ask(ctx, "locks")
	if err != nil {
		return nil, err
	}

	rows := planned.listRows()
	for _, p := range newer.Updates {
		u := Update{Name: p.Name, Arch: p.Arch, From: have.findNewestVersion(p.Name, p.Arch), To: p.Version}
		u.Origin = p.Source.Alias
		isLocked := func(lock zypperLock) bool { return lock.matches(p.Name) }

		if i := slices.IndexFunc(rows, func(r row) bool { return r.Name == p.Name && r.To != "" }); i >= 0 {
			u.To = rows[i].To
		} else if slices.ContainsFunc(locks.Locks, isLocked) {
			u.Reason = "hold"
		} else {
			u.Reason = "dependencies"
		}
		updates = append(updates, u)
	}

	replaced, err := z.findReplaced(ctx, rows)
	updates = slices.DeleteFunc(updates, func(u Update) bool { return slices.ContainsFunc(replaced, u.samePackage) })
	return append(updates, replaced...), err
}

// findReplaced returns an update for each package that a plan removes. An upgrade removes only obsolete ones, and the
// plan does not say for whom.
func (z *zypperManager) findReplaced(ctx context.Context, rows []row) (replaced []Update, _ error) {
	for _, old := range rows {
		if old.To != "" {
			continue
		}
		found, err := z.query(ctx, "search", "--type", "package", "--match-exact", "--obsoletes", "--", old.Name)
		if ignoreStatus(err, zypperNotFound) != nil {
			return nil, err
		}

		u := Update{Name: old.Name, Arch: old.Arch, From: old.From}
		for _, r := range rows {
			if r.To != "" && slices.ContainsFunc(found.Found, func(p solvable) bool { return p.Name == r.Name }) {
				u.To, u.ReplacedBy = r.To, r.Name
			}
		}
		if u.ReplacedBy != "" {
			replaced = append(replaced, u)
		}
	}
	return replaced, nil
}

// findFixes returns what the needed security patches demand. zypper patch would not do: it hides all other patches
// behind one for zypper itself, and fails as a whole if one package is locked.
func (z *zypperManager) findFixes(ctx context.Context) (fixes, error) {
	needed, err := z.query(ctx, "list-patches", "--category", "security")
	if err != nil {
		return nil, err
	}

	var names []string
	for _, patch := range slices.Concat(needed.Updates, needed.Blocked) {
		names = append(names, patch.Name)
	}
	if len(names) == 0 {
		return nil, nil
	}

	out, err := z.run(ctx, append([]string{"info", "--type", "patch", "--"}, names...)...)
	return parseFixes(out), ignoreStatus(err, zypperSkipped)
}

func (z *zypperManager) installable(_ context.Context, _ inventory, o offer) (updates, held []Update, _ error) {
	for _, u := range o.updates {
		if u.Reason == "" {
			updates = append(updates, u)
		} else {
			held = append(held, u)
		}
	}
	return updates, held, nil
}

// narrow names the packages with the versions that an upgrade of all packages would take. zypper fails as a whole if
// the newest version of one named package cannot be installed.
func (z *zypperManager) narrow(_ context.Context, t task, updates []Update) (task, bool, error) {
	if len(t.names) == 0 && !t.security {
		return t, true, nil
	}

	t.names = nil
	for _, u := range updates {
		if u.Reason == "" {
			t.names = append(t.names, u.Name+":"+u.Arch+"="+u.To)
		}
	}
	return t, len(t.names) > 0, nil
}
