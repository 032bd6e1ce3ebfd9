package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/machine/probe"
)

// Probe reports the units that have failed, and the services that systemd has restarted.
func Probe(ctx context.Context) probe.Report { return here.probe(ctx) }

func (m machine) probe(ctx context.Context) probe.Report {
	if m.missing() != "" {
		return probe.NewReport(probe.Pinged, "it does not run systemd")
	}

	report, err := m.readTroubles(ctx)
	if err != nil {
		return probe.NewReport(probe.Unreadable, call.DetailOf(err))
	}
	return report
}

func (m machine) readTroubles(ctx context.Context) (probe.Report, error) {
	report := probe.Report{Outcome: probe.Checked}
	s, err := m.dial(ctx)
	if err != nil {
		return report, err
	}
	defer s.conn.Close()

	// A container may keep its boot id when it restarts, but not this time.
	if report.Boot, err = readProperty[uint64](ctx, s, s.root, "Manager", "UserspaceTimestamp"); err != nil {
		return report, err
	}
	up, err := s.readSecondsSince(ctx, s.root, "Manager", "UserspaceTimestampMonotonic")
	if err != nil {
		return report, err
	}
	report.UpSeconds = up + 1 // Zero would mean unknown.

	var failed, running []loadedUnit
	const list = manager + "ListUnitsByPatterns"
	states, patterns := []string{"active", "activating", "deactivating", "reloading"}, []string{"*.service", "*.socket"}
	err = errors.Join(
		s.ask(ctx, s.root, list, []any{&running}, states, patterns),
		s.ask(ctx, s.root, list, []any{&failed}, []string{"failed"}, []string{}),
	)
	if err != nil {
		return report, fmt.Errorf("list units: %w", err)
	}
	loaded := slices.Concat(failed, running)
	acceptors, err := s.listAcceptors(ctx, loaded)
	if err != nil {
		return report, err
	}

	for _, u := range loaded {
		isService := strings.HasSuffix(u.Name, ".service")
		template, _, isInstance := strings.Cut(u.Name, "@")
		isConnection := isService && isInstance && slices.Contains(acceptors, template+".socket")
		if isConnection || !isService && u.Active != "failed" {
			continue
		}

		found, err := s.readTrouble(ctx, u, isService)
		switch {
		case err != nil:
			return report, err
		case !isService && !found.IsIncidental():
			report.Units = append(report.Units, found)
		case isService && (found.IsFailed || found.Restarts > 0):
			report.Services = append(report.Services, found)
		}
	}
	if len(report.ListUnits()) > probe.MaxServices {
		return report, fmt.Errorf("more than %d units have failed or were restarted", probe.MaxServices)
	}
	return report, nil
}

// listAcceptors returns the sockets that have started a service for one connection. Anybody who reaches such a socket
// can add failed units, so those say nothing about the machine.
func (s *systemd) listAcceptors(ctx context.Context, loaded []loadedUnit) (sockets []string, _ error) {
	for _, u := range loaded {
		template, isSocket := strings.CutSuffix(u.Name, ".socket")
		isInstance := func(other loadedUnit) bool { return strings.HasPrefix(other.Name, template+"@") }
		if !isSocket || !slices.ContainsFunc(loaded, isInstance) {
			continue
		}

		accepts, err := readProperty[bool](ctx, s, s.conn.Object(dest, u.Object), "Socket", "Accept")
		if err != nil {
			return nil, err
		}
		if accepts {
			sockets = append(sockets, u.Name)
		}
	}
	return sockets, nil
}

// readTrouble asks for single properties, because all those of a service take systemd milliseconds.
func (s *systemd) readTrouble(ctx context.Context, u loadedUnit, isService bool) (found probe.Service, err error) {
	object := s.conn.Object(dest, u.Object)
	found = probe.Service{Name: u.Name, IsFailed: u.Active == "failed"}
	if isService {
		if found.Restarts, err = readProperty[uint32](ctx, s, object, "Service", "NRestarts"); err != nil {
			return found, err
		}
	}

	switch {
	case found.IsFailed:
		found.Started, err = s.readStart(ctx, object)
	case u.Sub == "auto-restart": // It is down, and systemd counts the restart only when its pause is over.
		found.Restarts++
	case found.Restarts > 0 && u.Active != "activating":
		found.UpSeconds, err = s.readSecondsSince(ctx, object, "Unit", "ActiveEnterTimestampMonotonic")
	}
	return found, err
}

// readStart returns probe.Service.Started.
func (s *systemd) readStart(ctx context.Context, unit dbus.BusObject) (uint64, error) {
	isTransient, err := readProperty[bool](ctx, s, unit, "Unit", "Transient")
	if err != nil || isTransient {
		return 0, err
	}

	const anyStart = 1
	triggers, err := readProperty[[]string](ctx, s, unit, "Unit", "TriggeredBy")
	isTimer := func(name string) bool { return strings.HasSuffix(name, ".timer") }
	switch {
	case err != nil, slices.ContainsFunc(triggers, isTimer):
		return 0, err
	case len(triggers) > 0:
		return anyStart, nil
	}
	started, err := readProperty[uint64](ctx, s, unit, "Unit", "InactiveExitTimestampMonotonic")
	return max(started, anyStart), err
}

// readSecondsSince uses the monotonic clock, because the other one often jumps soon after a boot.
func (s *systemd) readSecondsSince(ctx context.Context, o dbus.BusObject, kind, timestamp string) (uint32, error) {
	entered, err := readProperty[uint64](ctx, s, o, kind, timestamp)
	if err != nil {
		return 0, err
	}

	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		return 0, fmt.Errorf("read the clock: %w", err)
	}
	up := time.Duration(now.Nano()) - time.Duration(entered)*time.Microsecond
	return uint32(max(up, 0) / time.Second), nil
}

// readProperty returns a property of one of systemd's interfaces.
func readProperty[T any](ctx context.Context, s *systemd, o dbus.BusObject, kind, name string) (value T, _ error) {
	if err := s.ask(ctx, o, "org.freedesktop.DBus.Properties.Get", []any{&value}, dest+"."+kind, name); err != nil {
		return value, fmt.Errorf("read %s from systemd: %w", name, err)
	}
	return value, nil
}
