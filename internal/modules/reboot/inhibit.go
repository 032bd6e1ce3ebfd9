package reboot

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godbus/dbus/v5"

	"dominion/internal/sys/await"
	"dominion/internal/sys/turn"
	"dominion/internal/text/truncate"
)

const (
	systemd = "org.freedesktop.systemd1"

	// forcedUnit waits for the time of a forced restart. Its description ends with that time.
	forcedUnit        = "dominion-reboot.service"
	forcedPath        = "/org/freedesktop/systemd1/unit/dominion_2dreboot_2eservice"
	forcedDescription = "Restart forced by Dominion at "

	maxInhibitors = 10 // in one answer
	unitTick      = 20 * time.Millisecond
)

func (l *logind) systemd() dbus.BusObject { return l.Object(systemd, "/org/freedesktop/systemd1") }

// inhibitors describes the programs that block a shutdown (systemd-inhibit(1)). strong leaves out those
// that are not meant for root.
func (l *logind) inhibitors(ctx context.Context) (all, strong []string, err error) {
	var locks []struct {
		What, Who, Why, Mode string
		UID, PID             uint32
	}
	if err := l.ask(ctx, "ListInhibitors", []any{&locks}); err != nil {
		return nil, nil, fmt.Errorf("list the inhibitors of systemd-logind: %w", err)
	}
	for _, x := range locks {
		if !strings.HasPrefix(x.Mode, "block") || !slices.Contains(strings.Split(x.What, ":"), "shutdown") {
			continue
		}
		text := fmt.Sprintf("%q (process %d of user %d: %s)", truncate.Line(x.Who, 100), x.PID, x.UID, truncate.Line(x.Why, 200))
		all = append(all, text)
		if x.Mode == "block" { // block-weak does not bind root
			strong = append(strong, text)
		}
	}
	return all[:min(len(all), maxInhibitors)], strong[:min(len(strong), maxInhibitors)], nil
}

// awaitInhibitors waits until the strong inhibitors are gone, or until another job's restart is about to strike.
func (l *logind) awaitInhibitors(ctx context.Context, reboot turn.Reboot, strong []string) error {
	return reboot.Await(ctx, func() []string {
		if isRestartImminent(reboot) {
			return nil
		}
		_, current, _ := l.inhibitors(ctx) // The next attempt asks again, and reports an error.
		if ctx.Err() == nil {
			strong = current
		}
		return strong
	})
}

// isRestartImminent reports whether a planned restart is so near that no wait can save a program from it.
func isRestartImminent(reboot turn.Reboot) bool { return reboot.FindDueRestart().After(time.Now()) }

// version returns systemd's major version, or 0 if systemd is not the init system.
func (l *logind) version(ctx context.Context) (major int) {
	text := property(ctx, l.systemd(), "Manager", "Version") // such as 257.9-1~deb13u1, or v257
	_, _ = fmt.Sscanf(strings.TrimPrefix(text, "v"), "%d", &major)
	return major
}

// property returns a text property of a systemd object, or "".
func property(ctx context.Context, object dbus.BusObject, kind, name string) (text string) {
	_ = object.CallWithContext(ctx, "org.freedesktop.DBus.Properties.Get", 0, systemd+"."+kind, name).Store(&text)
	return text
}

// force plans a restart with a transient service. logind cannot schedule one past an inhibitor, and asks
// polkit even for root before an immediate one.
func (l *logind) force(ctx context.Context, at time.Time, message string) error {
	if _, err := l.cancel(ctx); err != nil {
		return err
	}
	type setting struct {
		Name  string
		Value dbus.Variant
	}
	type auxiliary struct {
		Name     string
		Settings []setting
	}
	type command struct {
		Path          string
		Args          []string
		IgnoreFailure bool
	}
	script := fmt.Sprintf("timeout 1 wall; sleep %.3f && exec systemctl start --no-block --job-mode=replace-irreversibly reboot.target", max(time.Until(at), soonest).Seconds())
	warning := fmt.Sprintf("%s\nThe machine restarts at %s.\n", message, at.Local().Format(time.RFC1123))
	return l.systemd().CallWithContext(ctx, systemd+".Manager.StartTransientUnit", 0, forcedUnit, "fail", []setting{
		{"Description", dbus.MakeVariant(forcedDescription + at.Format(time.RFC3339Nano))},
		{"ExecStart", dbus.MakeVariant([]command{{"/bin/sh", []string{"sh", "-c", script}, false}})},
		{"StandardInput", dbus.MakeVariant("data")},
		{"StandardInputData", dbus.MakeVariant([]byte(warning))},
		{"CollectMode", dbus.MakeVariant("inactive-or-failed")},
	}, []auxiliary{}).Err
}

// forced returns the time of a forced restart, or nil if none is planned.
func (l *logind) forced(ctx context.Context) *time.Time {
	description := property(ctx, l.Object(systemd, forcedPath), "Unit", "Description")
	at, err := time.Parse(time.RFC3339Nano, strings.TrimPrefix(description, forcedDescription))
	if err != nil {
		return nil
	}
	return &at
}

// stopForced takes back a forced restart, and reports whether one was planned. It waits until systemd has
// forgotten the unit, whose name the next one needs.
func (l *logind) stopForced(ctx context.Context) (bool, error) {
	if l.forced(ctx) == nil {
		return false, nil
	}
	err := l.systemd().CallWithContext(ctx, systemd+".Manager.StopUnit", 0, forcedUnit, "replace").Err
	for err == nil && l.forced(ctx) != nil {
		err = await.Sleep(ctx, unitTick)
	}
	return true, err
}
