package service

import (
	"context"
	"fmt"
	"time"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/machine/probe"
)

// Probe reports the services that have failed, and those that systemd has restarted.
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

	var loaded []loadedUnit
	states, patterns := []string{"failed", "active", "activating", "deactivating", "reloading"}, []string{"*.service"}
	if err := s.ask(ctx, s.root, manager+"ListUnitsByPatterns", []any{&loaded}, states, patterns); err != nil {
		return report, fmt.Errorf("list units: %w", err)
	}

	for _, u := range loaded {
		found, err := s.readTrouble(ctx, u)
		if err != nil {
			return report, err
		}
		if found.IsFailed || found.Restarts > 0 {
			report.Services = append(report.Services, found)
		}
	}
	if len(report.Services) > probe.MaxServices {
		return report, fmt.Errorf("more than %d services have failed or were restarted", probe.MaxServices)
	}
	return report, nil
}

// readTrouble asks for single properties, because all those of a service take systemd milliseconds.
func (s *systemd) readTrouble(ctx context.Context, u loadedUnit) (found probe.Service, err error) {
	object := s.conn.Object(dest, u.Object)
	found = probe.Service{Name: u.Name, IsFailed: u.Active == "failed"}
	if found.Restarts, err = readProperty[uint32](ctx, s, object, "Service", "NRestarts"); err != nil {
		return found, err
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
	triggers, err := readProperty[[]string](ctx, s, unit, "Unit", "TriggeredBy")
	if err != nil || len(triggers) > 0 {
		return 0, err
	}
	return readProperty[uint64](ctx, s, unit, "Unit", "InactiveExitTimestampMonotonic")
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
