package service

import (
	"context"
	"fmt"
	"strings"

	"dominion/call"
)

// listTriggers returns the names of the sockets, timers, paths and upholding units that are armed to start the unit.
func (u *unit) listTriggers(ctx context.Context, isArmed func(*unit) bool) (names []string, _ error) {
	if u.text("LoadState") != "loaded" { // Nothing can start a unit that is masked, or has no file.
		return nil, nil
	}

	triggers, err := u.listRelated(ctx, "TriggeredBy", "UpheldBy")
	for _, trigger := range triggers {
		if isArmed(trigger) {
			names = append(names, trigger.name)
		}
	}
	return names, err
}

// staysActive is false for a unit that systemd is about to stop, such as a socket that is a part of its service.
func (u *unit) staysActive() bool { return u.idle(start) }

func (u *unit) isListening() bool { return strings.HasSuffix(u.name, ".socket") && u.staysActive() }

// awaitsClient reports whether the unit is stopped until somebody connects to its socket.
func (u *unit) awaitsClient(ctx context.Context) (bool, error) {
	if u.text("ActiveState") != "inactive" {
		return false, nil
	}
	sockets, err := u.listTriggers(ctx, (*unit).isListening)
	return len(sockets) > 0, err
}

// warnOfTriggers names the armed triggers, and the call that disarms one. remedy is a format for its name.
func (u *unit) warnOfTriggers(ctx context.Context, w *watch, isArmed func(*unit) bool, remedy string) error {
	names, err := u.listTriggers(ctx, isArmed)
	for _, name := range names {
		w.warn(name + " can still start it; to prevent that, call " + fmt.Sprintf(remedy, name))
	}
	return err
}

// confirmDisabled warns of the triggers that can start the unit now or after a boot. With now=true, a socket that
// still listens is an error. A dry run only warns, since the socket may stop with its service.
func (u *unit) confirmDisabled(ctx context.Context, w *watch, in EnableIn) error {
	if in.Now && !in.DryRun {
		sockets, err := u.listTriggers(ctx, (*unit).isListening)
		if err != nil {
			return err
		}
		if len(sockets) > 0 {
			return call.Errorf(call.Failed, "disable %s: it is stopped, but %s is still listening and would start "+
				"it again; "+
				"call service.disable %[2]s now=true, and then repeat this call", u.name, sockets[0])
		}
	}

	isArmed := func(trigger *unit) bool {
		startsAtBoot := trigger.text("UnitFileState") == "enabled" && !in.DryRun // Also= may disable it.
		return trigger.staysActive() || startsAtBoot
	}
	return u.warnOfTriggers(ctx, w, isArmed, "service.disable %s now=true")
}
