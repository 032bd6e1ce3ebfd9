package packages

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	sections "dominion/internal/inventory"
)

// Scheme returns how this machine compares versions.
func Scheme() sections.Scheme {
	if mgr, err := here.manager(nil); err == nil && mgr.name() == "dnf" {
		return sections.RPM
	}
	return sections.Deb
}

// StampDatabase returns a text that changes with the installed packages. It leaves out rpm's directories and shared
// memory, which each query changes.
func StampDatabase() string {
	return sections.StampFiles("/var/lib/dpkg/status", "/var/lib/dpkg/updates", "/root/.rpmdb/rpmdb.sqlite",
		"/usr/lib/sysimage/rpm/rpmdb.sqlite", "/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/Packages")
}

// Sources returns the inventory's sections of packages and of updates.
func Sources() []sections.Source {
	return []sections.Source{
		{Section: sections.Packages, Stamp: StampDatabase, Read: here.readVersions},
		{Section: sections.Updates, Stamp: stampLists, Read: here.readUpdates, Slow: true},
	}
}

func stampLists() string {
	lists, _ := filepath.Glob("/var/cache/*dnf*/*/repodata/repomd.xml") // The pattern is valid.
	return StampDatabase() + sections.StampFiles(append(lists, "/var/lib/apt/lists")...)
}

// addVersion keeps each version of a name once, whatever its architecture.
func addVersion(versions map[string]string, name, version string) {
	all := append(strings.Fields(versions[name]), plainVersion(version))
	slices.Sort(all)
	versions[name] = strings.Join(slices.Compact(all), " ")
}

func (m machine) readVersions(ctx context.Context) (map[string]string, error) {
	mgr, all, err := m.known(ctx, nil)
	if err != nil {
		return nil, err
	}
	if mgr.holder(ctx).own { // The transaction may have outlived its call.
		return nil, sections.ErrUnsettled
	}
	versions := make(map[string]string, len(all))
	for _, p := range all.where(Package.present) {
		addVersion(versions, p.Name, p.Version)
	}
	return versions, nil
}

// readUpdates uses the lists that the machine has, and never fetches any.
func (m machine) readUpdates(ctx context.Context) (map[string]string, error) {
	m.dnf = append(slices.Clone(m.dnf), "--cacheonly")
	mgr, all, err := m.known(ctx, nil)
	if err != nil {
		return nil, err
	}
	o, err := mgr.available(ctx, all, false)
	switch {
	case err != nil && mgr.locked(err):
		return nil, sections.ErrUnsettled
	case err != nil:
		return nil, err
	case o.stale == noLists:
		return nil, errors.New("apt has no package lists; fetch them with package.pending refresh=true")
	}
	versions := make(map[string]string, len(o.updates))
	for _, u := range o.updates {
		addVersion(versions, u.Name, u.To)
	}
	return versions, nil
}
