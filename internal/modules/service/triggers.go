package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// These are the calls that stop a unit, with %s for its name.
const (
	stopLine    = "service.stop %s"
	disableLine = "service.disable %s now=true"
)

// listTriggers returns the sockets, timers, paths and upholding units that can start the unit when they are active.
func (u *unit) listTriggers(ctx context.Context) ([]*unit, error) {
	if u.text("LoadState") != "loaded" { // Nothing can start a unit that is masked, or has no file.
		return nil, nil
	}
	triggers, err := u.listRelated(ctx, "TriggeredBy", "UpheldBy")
	return slices.DeleteFunc(triggers, func(trigger *unit) bool { return trigger.servesEachClientApart(ctx) }), err
}

// servesEachClientApart reports whether the unit is a socket that starts a new service for each connection.
func (u *unit) servesEachClientApart(ctx context.Context) bool {
	if !u.isA("socket") {
		return false
	}
	accepts, _ := readProperty[bool](ctx, u.systemd, u.object, "Socket", "Accept") // The default is false.
	return accepts
}

// isListening reports whether the unit is an open socket that belongs to one service.
func (u *unit) isListening(ctx context.Context) bool {
	return u.isA("socket") && u.runs() && !u.servesEachClientApart(ctx)
}

// startsOnDemand reports whether the unit is a trigger that anybody can fire at any time.
func (u *unit) startsOnDemand() bool { return u.isA("socket") || u.isA("path") }

// awaitsClient reports whether the unit is stopped until somebody connects to its socket.
func (u *unit) awaitsClient(ctx context.Context) (bool, error) {
	if u.text("ActiveState") != "inactive" {
		return false, nil
	}
	triggers, err := u.listTriggers(ctx)
	return slices.ContainsFunc(triggers, func(trigger *unit) bool { return trigger.isListening(ctx) }), err
}

// isArmed reports whether a trigger stays active.
func (s *scope) isArmed(trigger *unit) bool { return trigger.runs() && s.find(trigger.name) == nil }

// checkStop refuses a stop that another unit would undo, or that systemd would refuse halfway. If the request allows
// it, it adds sockets and paths to the scope instead.
func (p *plan) checkStop(ctx context.Context) error {
	var missing []string
	for i := 0; i < len(p.members); i++ { // The loop adds members.
		m := p.members[i]
		if m.needsJob && m.needsAction() && get[bool](m.props, "RefuseManualStop") {
			return p.errorf(m, "its unit file forbids a manual stop")
		}
		triggers, err := m.listTriggers(ctx)
		if err != nil {
			return err
		}

		for _, trigger := range triggers {
			switch {
			case !p.isArmed(trigger):
			case m.hasRelation("UpheldBy", trigger.name):
				return p.errorf(m, "%s upholds it, and would start it again; first call service.stop %[1]s",
					trigger.name)
			case !trigger.startsOnDemand():
			case !p.stopsTriggers:
				missing = append(missing, trigger.name)
			default:
				if err := p.addJob(ctx, trigger, down); err != nil {
					return err
				}
			}
		}
	}

	if len(missing) > 0 {
		return p.errorf(p.named(), "%s would start the service again, so nothing was stopped; to stop them together, "+
			"call "+p.line+" triggers=true", strings.Join(missing, " and "), p.named().name)
	}
	return nil
}

// warnOfTriggers names the triggers that can start the unit later, and the call that disarms each.
func (u *unit) warnOfTriggers(ctx context.Context, isArmed func(*unit) bool, line string) (warnings []string, _ error) {
	triggers, err := u.listTriggers(ctx)
	for _, trigger := range triggers {
		if isArmed(trigger) {
			remedy := fmt.Sprintf(line, trigger.name)
			warnings = append(warnings, trigger.name+" can still start it; to prevent that, call "+remedy)
		}
	}
	return warnings, err
}
