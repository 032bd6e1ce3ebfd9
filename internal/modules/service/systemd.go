package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/godbus/dbus/v5"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/bus"
	"dominion/internal/text/input"
	"dominion/internal/text/truncate"
)

const (
	dest     = "org.freedesktop.systemd1"
	manager  = dest + ".Manager."
	maxUnits = 3000 // in one list, which leaves some 300 bytes for each
)

// machine locates systemd. Tests use their own.
type machine struct {
	bus, systemd string // sockets
}

var here = machine{bus: bus.Socket, systemd: bus.Systemd}

// missing implements Module.Missing. It checks the same directory as sd_booted(3).
func (m machine) missing() string {
	if info, err := os.Stat(path.Join(path.Dir(m.systemd), "system")); err != nil || !info.IsDir() {
		return "this machine does not run systemd as its init system"
	}
	return ""
}

// systemd is a connection to the service manager.
type systemd struct {
	conn *dbus.Conn
	root dbus.BusObject
}

// dial connects through the system bus, which any user may use. Without a bus it falls back to systemd's
// private socket, which needs root.
func (m machine) dial(ctx context.Context) (*systemd, error) {
	conn, err := bus.Dial(ctx, m.bus)
	if absent(err) {
		conn, err = bus.Direct(ctx, m.systemd)
	}
	switch {
	case absent(err):
		return nil, call.Errorf(call.Failed, "this machine does not run systemd as its init system: nothing is "+
			"listening at %s or %s", m.bus, m.systemd)
	case err != nil:
		return nil, fmt.Errorf("connect to systemd: %w", err)
	}
	s := &systemd{conn: conn, root: conn.Object(dest, "/org/freedesktop/systemd1")}
	var version dbus.Variant
	if err := s.ask(ctx, s.root, "org.freedesktop.DBus.Properties.Get", []any{&version}, dest+".Manager", "Version"); err != nil {
		conn.Close()
		if e, ok := errors.AsType[dbus.Error](err); ok && (strings.HasSuffix(e.Name, ".ServiceUnknown") || strings.Contains(e.Name, ".Spawn.")) {
			return nil, call.Errorf(call.Failed, "this machine does not run systemd as its init system: the D-Bus "+
				"at %s has no service %s", m.bus, dest)
		}
		return nil, fmt.Errorf("connect to systemd: %w", err)
	}
	return s, nil
}

func absent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

// ask calls a D-Bus method and stores the reply in to.
func (s *systemd) ask(ctx context.Context, o dbus.BusObject, method string, to []any, args ...any) error {
	c := o.CallWithContext(ctx, method, dbus.FlagNoAutoStart, args...)
	if c.Err != nil {
		return await.OrCause(ctx, c.Err)
	}
	if len(to) == 0 {
		return nil
	}
	return c.Store(to...)
}

// unit is a unit that systemd has loaded.
type unit struct {
	*systemd
	name   string
	object dbus.BusObject
	props  map[string]dbus.Variant // of the Unit interface
	// reloaded reports that loadCurrent ran daemon-reload, or would have without dry_run.
	reloaded bool
}

// fullName adds ".service" to a name without a unit suffix.
func fullName(name string) string {
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		switch name[i+1:] {
		case "service", "socket", "target", "device", "mount", "automount", "swap", "timer", "path", "slice", "scope":
			return name
		}
	}
	return name + ".service"
}

// load is lookUp for a unit that must exist. A unit that still runs without its file exists.
func (s *systemd) load(ctx context.Context, name string) (*unit, error) {
	u, err := s.lookUp(ctx, name)
	if err == nil && u.missing() && u.text("ActiveState") == "inactive" {
		return nil, u.notFound()
	}
	return u, err
}

// missing reports whether systemd has found no file for the unit.
func (u *unit) missing() bool { return u.text("LoadState") == "not-found" }

func (u *unit) notFound() error {
	if u.runs() {
		return call.Errorf(call.Failed, "the unit file of %s has been removed, but the unit is still running; stop "+
			"it with service.stop", u.name)
	}
	return call.Errorf(call.Failed, "unit %s not found on this machine", u.name)
}

// lookUp looks up a unit. systemd loads its file if necessary.
func (s *systemd) lookUp(ctx context.Context, name string) (*unit, error) {
	u := &unit{systemd: s, name: fullName(name)}
	var p dbus.ObjectPath
	if err := s.ask(ctx, s.root, manager+"LoadUnit", []any{&p}, u.name); err != nil {
		return nil, fmt.Errorf("find %s: %w", u.name, err)
	}
	u.object = s.conn.Object(dest, p)
	if err := u.refresh(ctx); err != nil {
		return nil, err
	}
	if id := u.text("Id"); id != "" {
		u.name = id // name may be an alias, which cannot be enabled
	}
	return u, nil
}

// listRelated looks up the units that some of the unit's properties name.
func (u *unit) listRelated(ctx context.Context, properties ...string) (units []*unit, _ error) {
	for _, property := range properties {
		for _, name := range get[[]string](u.props, property) {
			other, err := u.lookUp(ctx, name)
			if err != nil {
				return nil, err
			}
			units = append(units, other)
		}
	}
	return units, nil
}

func (u *unit) refresh(ctx context.Context) error {
	u.props = nil
	if err := u.ask(ctx, u.object, "org.freedesktop.DBus.Properties.GetAll", []any{&u.props}, dest+".Unit"); err != nil {
		return fmt.Errorf("state of %s: %w", u.name, err)
	}
	return nil
}

// get returns a property, or the zero value if this systemd has none with that name and type.
func get[T any](props map[string]dbus.Variant, name string) T {
	v, _ := props[name].Value().(T)
	return v
}

func (u *unit) text(name string) string { return get[string](u.props, name) }

// runs reports whether the unit is active or reloading.
func (u *unit) runs() bool {
	a := u.text("ActiveState")
	return a == "active" || a == "reloading"
}

func (u *unit) status(ctx context.Context) (Status, error) {
	st := Status{
		Name: u.name, Description: u.text("Description"), Running: u.runs(),
		Active: u.text("ActiveState"), Sub: u.text("SubState"), Load: u.text("LoadState"),
		Enabled: u.text("UnitFileState"), File: u.text("FragmentPath"),
	}
	if us := get[uint64](u.props, "StateChangeTimestamp"); us > 0 {
		st.Since = new(time.UnixMicro(int64(us)).UTC().Truncate(time.Second))
	}
	p, err := u.service(ctx)
	if err != nil {
		return Status{}, err
	}
	files, err := u.unitFiles(ctx)
	if err != nil {
		return Status{}, err
	}
	st.NeedsReload = files.changed(u)
	st.PID, st.Restarts = get[uint32](p, "MainPID"), get[uint32](p, "NRestarts")
	st.MemoryBytes, st.Tasks = counted(p, "MemoryCurrent"), counted(p, "TasksCurrent")
	st.Result = getFailure(p, "Result")
	st.ExitStatus = get[int32](p, "ExecMainStatus")
	return st, nil
}

// service returns a service's properties, or nil for other kinds of unit.
func (u *unit) service(ctx context.Context) (map[string]dbus.Variant, error) {
	if !u.isA("service") {
		return nil, nil
	}
	var p map[string]dbus.Variant
	if err := u.ask(ctx, u.object, "org.freedesktop.DBus.Properties.GetAll", []any{&p}, dest+".Service"); err != nil {
		return nil, fmt.Errorf("state of %s: %w", u.name, err)
	}
	return p, nil
}

// counted returns a counter, or 0 if accounting is off, which systemd reports as the largest uint64.
func counted(p map[string]dbus.Variant, name string) uint64 {
	if n := get[uint64](p, name); n != ^uint64(0) {
		return n
	}
	return 0
}

// loadedUnit is an entry in the reply of ListUnits.
type loadedUnit struct {
	Name, Description, Load, Active, Sub, Following string
	Object                                          dbus.ObjectPath
	JobID                                           uint32
	JobType                                         string
	Job                                             dbus.ObjectPath
}

type unitFile struct{ Path, State string }

func (s *systemd) list(ctx context.Context, in ListIn) (Units, error) {
	pattern := in.Pattern
	if _, err := path.Match(pattern, ""); err != nil {
		return Units{}, call.Errorf(call.Invalid, "pattern %q: %v", pattern, err)
	}
	switch {
	case path.Ext(pattern) != "":
	case in.State == "failed":
		pattern += ".*"
	default:
		pattern += ".service"
	}
	var loaded []loadedUnit
	if err := s.ask(ctx, s.root, manager+"ListUnitsByPatterns", []any{&loaded}, []string{}, []string{pattern}); err != nil {
		return Units{}, fmt.Errorf("list units: %w", err)
	}
	var files []unitFile
	if err := s.ask(ctx, s.root, manager+"ListUnitFilesByPatterns", []any{&files}, []string{}, []string{pattern}); err != nil {
		return Units{}, fmt.Errorf("list unit files: %w", err)
	}
	all := map[string]Unit{}
	for _, u := range loaded {
		if u.Load != "not-found" || u.Active != "inactive" { // otherwise only another unit's reference keeps it listed
			all[u.Name] = Unit{Name: u.Name, Description: u.Description, Load: u.Load, Active: u.Active, Sub: u.Sub}
		}
	}
	for _, f := range files {
		name := path.Base(f.Path)
		u, ok := all[name]
		if !ok && !in.Files {
			continue
		}
		u.Name, u.Enabled = name, f.State
		all[name] = u
	}
	out := Units{Units: []Unit{}}
	for _, u := range slices.SortedFunc(maps.Values(all), func(a, b Unit) int { return cmp.Compare(a.Name, b.Name) }) {
		if in.State != "" && in.State != u.Active && in.State != u.Sub && in.State != u.Load && in.State != u.Enabled {
			continue
		}
		if len(out.Units) == maxUnits {
			out.Cut++
			continue
		}
		u.Description = truncate.Bytes(u.Description, 160)
		out.Units = append(out.Units, u)
	}
	if len(out.Units) == 0 { // A state that a unit has is valid, even if only a later systemd knows it.
		return out, checkState(in.State)
	}
	return out, nil
}

// unitStates has the states of systemctl --state=help, except for those with a hyphen, which change between versions.
const unitStates = `active inactive failed activating deactivating reloading refreshing maintenance
	loaded stub error merged masked enabled disabled static linked alias indirect generated transient bad
	running exited dead condition start stop reload cleaning waiting listening elapsed deferred
	mounted mounting remounting unmounting plugged tentative abandoned`

// checkState refuses a filter that names no state of a unit.
func checkState(state string) error {
	known := strings.Fields(unitStates)
	if state == "" || strings.Contains(state, "-") || slices.Contains(known, state) {
		return nil
	}
	advice := "to list the states, run: systemctl --state=help"
	if near := input.Nearest(state, known); len(near) > 0 {
		advice = "did you mean " + near[0] + "?"
	}
	return call.Errorf(call.Invalid, "unknown state %q; %s", state, advice)
}
