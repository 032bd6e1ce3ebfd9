package packages

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	sections "dominion/internal/machine/inventory"
)

// Scheme returns how this machine compares versions.
func Scheme() sections.Scheme {
	if db, err := here.database(nil); err == nil && db.name() != "apt" {
		return sections.RPM
	}
	return sections.Deb
}

// StampDatabase returns a text that changes with the installed packages. It leaves out rpm's directories and shared
// memory, which each query changes.
func StampDatabase(stat sections.StatFunc) string {
	return sections.StampFiles(stat, "/var/lib/dpkg/status", "/var/lib/dpkg/updates", "/root/.rpmdb/rpmdb.sqlite",
		"/usr/lib/sysimage/rpm/rpmdb.sqlite", "/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/Packages",
		"/usr/lib/sysimage/rpm/Packages.db", "/usr/lib/sysimage/rpm/Packages")
}

// Sources returns the inventory's sections about packages.
func Sources(stat sections.StatFunc) []sections.Source {
	stampDatabase := func() string { return StampDatabase(stat) }
	stampLists := func() string { return here.stampLists(stat) }
	stampUpdates := func() string { return stampDatabase() + stampLists() }

	var turn sync.Mutex // A second dnf would fail at the lock of the first.
	readInTurn := func(security bool) func(context.Context) (map[string]string, error) {
		return func(ctx context.Context) (map[string]string, error) {
			turn.Lock()
			defer turn.Unlock()
			return here.readUpdates(ctx, security)
		}
	}
	return []sections.Source{
		{Section: sections.Packages, Stamp: stampDatabase, Read: here.readVersions},
		{Section: sections.Sources, Stamp: stampDatabase, Read: here.readSources},
		{Section: sections.Unfinished, Stamp: stampDatabase, Read: here.readUnfinished},
		{Section: sections.Lists, Stamp: stampLists, Read: here.readLists},
		{Section: sections.Updates, Stamp: stampUpdates, Read: readInTurn(false), Slow: true},
		{Section: sections.Security, Stamp: stampUpdates, Read: readInTurn(true), Slow: true},
	}
}

// stampLists runs around each order, so a machine with apt pays for no other manager.
func (m machine) stampLists(stat sections.StatFunc) string {
	stamp := sections.StampFiles(stat, m.root+"/var/lib/apt/lists")
	if stat(m.root+"/var/lib/dpkg/status").Size > 0 {
		return stamp
	}
	return stamp + sections.StampFiles(stat, m.globLists(slices.Concat(dnfLists, zypperLists, releaseFiles)...)...)
}

func (m machine) readLists(ctx context.Context) (map[string]string, error) {
	mgr, err := m.manager(nil)
	if err != nil {
		return nil, err
	}

	lists, values := mgr.describeLists(ctx), make(map[string]string)
	if date := lists.formatDate(); date != "" {
		values[sections.ListsDate] = date
	}
	if lists.isFrozen {
		values[sections.ListsFrozen] = "yes"
	}
	return values, nil
}

// addVersion keeps each version of a name once, whatever its architecture.
func addVersion(versions map[string]string, name, version string) {
	all := append(strings.Fields(versions[name]), plainVersion(version))
	slices.Sort(all)
	versions[name] = strings.Join(slices.Compact(all), " ")
}

// listSettled returns the packages of one of the manager's lists, unless an order is still changing them.
func (m machine) listSettled(
	ctx context.Context, list func(database, context.Context) ([]Package, error),
) (inventory, error) {
	db, err := m.database(nil)
	if err != nil {
		return nil, err
	}
	all, err := listWith(ctx, db, list)
	if err != nil {
		return nil, err
	}
	if db.holder(ctx).own { // The transaction may have outlived its call.
		return nil, sections.ErrUnsettled
	}
	return all, nil
}

func (v inventory) collectVersions() map[string]string {
	versions := make(map[string]string, len(v))
	for _, p := range v.where(Package.present) {
		if p.unfinished() {
			p.Version += sections.UnfinishedMark
		}
		addVersion(versions, p.Name, p.Version)
	}
	return versions
}

func (m machine) readVersions(ctx context.Context) (map[string]string, error) {
	all, err := m.listSettled(ctx, database.list)
	return all.collectVersions(), err
}

func (m machine) readSources(ctx context.Context) (map[string]string, error) {
	all, err := m.listSettled(ctx, database.listSources)
	return all.collectVersions(), err
}

func (m machine) readUnfinished(ctx context.Context) (map[string]string, error) {
	states := make(map[string]string)
	if db, err := m.database(nil); err == nil && db.name() != "apt" { // rpm has no such states.
		return states, nil
	}

	all, err := m.listSettled(ctx, database.list)
	for _, p := range all.where(Package.unfinished) {
		states[p.Name] = p.State
	}
	return states, err
}

// readUpdates uses the lists that the machine has, and never fetches any. With security, it returns only the
// updates that have a security fix.
func (m machine) readUpdates(ctx context.Context, security bool) (map[string]string, error) {
	m.cacheOnly = true
	mgr, err := m.manager(nil)
	if err != nil {
		return nil, err
	}
	all, err := listSorted(ctx, mgr)
	if err != nil {
		return nil, err
	}

	o, err := mgr.available(ctx, all, security)
	if err == nil && security {
		o.warning, err = m.findDoubt(ctx, mgr, all)
	}
	switch {
	case err != nil && mgr.locked(err):
		return nil, sections.ErrUnsettled
	case err != nil:
		return nil, err
	case mgr.describeLists(ctx).describeAge(mgr.name()) == noLists:
		return nil, errors.New("apt has no package lists; fetch them with package.pending refresh=true")
	case o.warning != "": // An empty section would say that nothing is pending.
		return nil, sections.LastingError(o.warning)
	}
	versions := make(map[string]string, len(o.updates))
	for _, u := range o.updates {
		addVersion(versions, u.Name, u.To)
	}
	return versions, nil
}
