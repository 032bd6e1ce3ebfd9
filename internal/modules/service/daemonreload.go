package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/module"
)

// related lists the dependencies whose units start or restart together with a unit.
var related = []string{"Triggers", "TriggeredBy", "Requires", "Wants", "BindsTo", "ConsistsOf", "RequiredBy", "BoundBy"}

// DaemonReload does what systemctl daemon-reload does, and reports whether it did. On a machine without
// systemd it does nothing.
func DaemonReload(ctx context.Context) (bool, error) {
	if here.missing() != "" {
		return false, nil
	}
	out, err := here.daemonReload(ctx, nil, DaemonReloadIn{})
	return out.Changed, err
}

func (m machine) daemonReload(ctx context.Context, _ *module.Env, in DaemonReloadIn) (Reloaded, error) {
	s, err := m.dial(ctx)
	if err != nil {
		return Reloaded{}, err
	}
	defer s.conn.Close()
	if !in.DryRun {
		err = s.daemonReload(ctx)
	}
	return Reloaded{Changed: err == nil}, err
}

// daemonReload returns when systemd has run its generators and read all unit files.
func (s *systemd) daemonReload(ctx context.Context) error {
	if err := s.ask(ctx, s.root, manager+"Reload", nil); err != nil {
		return fmt.Errorf("daemon-reload: %w", err)
	}
	return nil
}

// loadCurrent is load for an action that must use the files on the disk. If systemd has older ones, it runs
// daemon-reload first. A dry run only sets the unit's field reloaded.
//
// It does not reload every time: that is slow, and systemd can limit the rate (ReloadLimitIntervalSec).
func (s *systemd) loadCurrent(ctx context.Context, name string, dry bool) (*unit, error) {
	u, err := s.lookUp(ctx, name)
	if err != nil {
		return nil, err
	}
	files, err := s.unitFiles(ctx)
	if err != nil {
		return nil, err
	}
	stale := files.changed(u) || u.relatedChanged(ctx, files)
	switch {
	case dry && stale && u.missing():
		return nil, call.Errorf(call.Failed, "unit %s not found on this machine; without the dry run, the agent "+
			"would run daemon-reload and check again", u.name)
	case dry && stale && files.removed(u):
		return nil, u.notFound()
	case !dry && (stale || u.missing()): // a generator may make the missing unit
		if err := s.daemonReload(ctx); err != nil && stale {
			return nil, fmt.Errorf("the unit files of %s have changed: %w", u.name, err)
		}
		if u, err = s.lookUp(ctx, name); err != nil {
			return nil, err
		}
		stale = true
	}
	if u.missing() {
		return nil, u.notFound()
	}
	u.reloaded = stale
	return u, nil
}

// relatedChanged reports whether the files of a direct dependency have changed, such as a timer's service.
func (u *unit) relatedChanged(ctx context.Context, files unitFiles) bool {
	for _, property := range related {
		for _, name := range get[[]string](u.props, property) {
			if other, err := u.lookUp(ctx, name); err == nil && files.changed(other) {
				return true
			}
		}
	}
	return false
}

// unitFiles says where systemd reads unit files, and when it last read them all.
type unitFiles struct {
	dirs []string
	read time.Time
}

// unitFiles asks systemd for its search path and the time of its last start or daemon-reload.
func (s *systemd) unitFiles(ctx context.Context) (unitFiles, error) {
	var f unitFiles
	if err := s.property(ctx, "UnitPath", &f.dirs); err != nil {
		return f, fmt.Errorf("ask systemd for its unit directories: %w", err)
	}
	// systemd itself writes into the other directories, and knows what they hold.
	f.dirs = slices.DeleteFunc(f.dirs, func(dir string) bool {
		base := path.Base(dir)
		return strings.HasPrefix(base, "generator") || base == "transient" || base == "system.control"
	})
	var boot, reload uint64
	if err := s.property(ctx, "UnitsLoadStartTimestamp", &boot); err != nil {
		return f, fmt.Errorf("query the time of systemd's last daemon-reload: %w", err)
	}
	err := s.property(ctx, "UnitsLoadTimestamp", &reload)
	if _, unknown := errors.AsType[dbus.Error](err); unknown {
		// An older systemd lacks this property. Each reload makes the generators' directory anew.
		if info, err := os.Stat("/run/systemd/generator"); err == nil {
			reload = uint64(info.ModTime().UnixMicro())
		}
	} else if err != nil {
		return f, fmt.Errorf("query the time of systemd's last daemon-reload: %w", err)
	}
	f.read = time.UnixMicro(int64(max(boot, reload)))
	return f, nil
}

func (s *systemd) property(ctx context.Context, name string, to any) error {
	return s.ask(ctx, s.root, "org.freedesktop.DBus.Properties.Get", []any{to}, dest+".Manager", name)
}

// changed reports whether a file of the unit has changed since the last daemon-reload.
//
// NeedDaemonReload alone is not enough. It misses a file in /etc that overrides or masks the loaded one, a
// replacement with an older modification time and, depending on the version, a new drop-in directory.
func (f unitFiles) changed(u *unit) bool {
	if get[bool](u.props, "NeedDaemonReload") || f.newer(u.text("SourcePath")) {
		return true
	}
	switch path.Ext(u.name) {
	case ".mount", ".automount", ".swap":
		if u.text("FragmentPath") == "" && u.name != "-.mount" && f.newer("/etc/fstab") {
			return true
		}
	}
	names := fileNames(append([]string{u.name}, get[[]string](u.props, "Names")...))
	for _, dir := range f.dirs {
		for _, name := range names {
			file := path.Join(dir, name)
			if f.newer(file) {
				return true
			}
			dropIns, _ := os.ReadDir(file + ".d") // most of these directories do not exist
			if slices.ContainsFunc(dropIns, func(e os.DirEntry) bool {
				return strings.HasSuffix(e.Name(), ".conf") && f.newer(path.Join(file+".d", e.Name()))
			}) {
				return true
			}
		}
	}
	return false
}

// newer reports whether a file, or the link to it, has changed since the last daemon-reload. It uses the
// ctime, which cp -p, mv and package managers cannot set back.
func (f unitFiles) newer(file string) bool {
	var st unix.Stat_t
	after := func() bool { return time.Unix(st.Ctim.Unix()).After(f.read) }
	return unix.Lstat(file, &st) == nil && after() || unix.Stat(file, &st) == nil && after()
}

// removed reports whether the unit's file is gone, and no other one takes its place.
func (f unitFiles) removed(u *unit) bool {
	file := u.text("FragmentPath")
	exists := func(file string) bool {
		_, err := os.Stat(file)
		return err == nil
	}
	return file != "" && !exists(file) && !slices.ContainsFunc(f.dirs, func(dir string) bool { return exists(path.Join(dir, path.Base(file))) })
}

// fileNames returns the names under which systemd looks for the files and drop-ins of units
// (systemd.unit(5)). For a-b@c.service they are that name, a-b@.service, a-.service and service.
func fileNames(units []string) []string {
	var names []string
	for _, name := range units {
		suffix := path.Ext(name)
		names = append(names, name, strings.TrimPrefix(suffix, "."))
		prefix, _, instance := strings.Cut(strings.TrimSuffix(name, suffix), "@")
		if instance {
			names = append(names, prefix+"@"+suffix)
		}
		for i := 1; i < len(prefix); i++ {
			if prefix[i] == '-' {
				names = append(names, prefix[:i+1]+suffix)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
