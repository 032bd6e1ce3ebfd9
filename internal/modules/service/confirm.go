package service

import (
	"context"
	"slices"
	"strings"

	"dominion/call"
)

// settleHint ends each failure that systemd itself has not reported.
const settleHint = "use settle=0 to skip this check"

// listRunningParts returns the parts that must still run after the action. A part names the unit in PartOf=, as the
// clusters of Debian's postgresql.service do.
func listRunningParts(ctx context.Context, parts []*unit, a action) (running []*unit) {
	if a.method == start.method { // A start leaves a running part alone.
		return nil
	}
	for _, part := range parts {
		if part.runs() && !part.runsAgent(ctx) { // The agent's restart waits for this call.
			running = append(running, part)
		}
	}
	return running
}

// confirmRunning returns an error unless the unit and its running parts still run after a start, restart or reload,
// or have done their task. systemd reports success as soon as it has forked a simple service, and also if a condition
// prevents the start, or if a part fails.
func (u *unit) confirmRunning(ctx context.Context, w *watch, running []*unit) error {
	if err := refreshUnits(ctx, running); err != nil {
		return err
	}
	if err := w.pauseWhile(ctx, (*unit).hasJob, running); err != nil {
		return err
	}
	running = slices.DeleteFunc(running, (*unit).hasJob) // The timeout has left no time to judge these.

	units := append([]*unit{u}, running...)
	invocations := make(map[*unit]string)
	for _, each := range units {
		invocations[each] = each.invocation()
	}

	// systemd has already waited for a part that reports its readiness, so only a longer settle watches that one.
	needsWatch := func(part *unit) bool { return w.settle > defaultSettle || part.startsUnconfirmed(ctx) }
	if u.hasProcess() || slices.ContainsFunc(running, needsWatch) {
		if err := w.pause(ctx, w.settle, units...); err != nil {
			return err
		}
	}
	if err := w.pauseWhile(ctx, (*unit).isStopping, units); err != nil {
		return err
	}

	for _, each := range units {
		fault, err := each.findFault(ctx, w.action, invocations[each])
		if err != nil {
			return err
		}
		if fault != "" {
			return call.Errorf(call.Failed, "%s %s: %s; %s", w.action.verb, each.nameWithin(u), fault, settleHint)
		}
	}
	return nil
}

// findFault says why the unit has neither kept the given invocation nor done its task, or returns "".
func (u *unit) findFault(ctx context.Context, a action, invocation string) (string, error) {
	p, err := u.service(ctx)
	if err != nil {
		return "", err
	}
	isTriggered := len(get[[]string](u.props, "TriggeredBy")) > 0
	isOnDemand := u.text("UnitFileState") == "static" && get[string](p, "Restart") == "no"
	isTask := get[string](p, "Type") == "oneshot" || (isTriggered || isOnDemand) && a.method != reload.method
	hasExited := u.text("ActiveState") == "inactive" || u.isStopping()

	switch failure := describeFailure(p); {
	case u.runs() && u.invocation() == invocation:
		return "", nil
	case u.hasUnmetCondition():
		return "a condition in its unit file is not met", nil
	case failure != "":
		return failure, nil
	case isTask && hasExited:
		return "", nil
	}
	return "it did not keep running", nil
}

// checkOtherParts reports the parts that did not run before, and that have failed during the action. That is an error
// only if nothing else of the unit runs, since a machine may have an unused part that never starts.
func (u *unit) checkOtherParts(ctx context.Context, w *watch, parts []*unit) error {
	var failed []*unit
	isAllDown := !u.hasProcess()
	for _, part := range parts {
		before := part.changedAt()
		if err := part.refresh(ctx); err != nil {
			return err
		}
		if part.text("ActiveState") == "failed" && part.changedAt() != before {
			failed = append(failed, part)
		}
		isAllDown = isAllDown && part.idle(stop)
	}

	for _, part := range failed {
		if isAllDown {
			return call.Errorf(call.Failed, "%s %s: it did not start; %s",
				w.action.verb, part.nameWithin(u), settleHint)
		}
		w.warn("its sub-unit " + part.name + " did not start")
	}
	return nil
}

// confirmActive returns an error if a start or reload finds a unit active only in name: nothing of it runs, although a
// part should. If another part runs, it only warns.
func (u *unit) confirmActive(ctx context.Context, w *watch) error {
	findsUnitActive := w.action.method == start.method || w.action.method == reload.method
	if !findsUnitActive || w.settle == 0 || u.hasProcess() {
		return nil
	}

	if w.action.method == start.method && u.isInitScript() { // After a reload, act asks the script.
		return u.confirmInitScript(ctx, w)
	}

	parts, err := u.listRelated(ctx, "ConsistsOf")
	if err != nil {
		return err
	}

	hasRunningPart := slices.ContainsFunc(parts, func(part *unit) bool { return !part.idle(stop) })
	for _, part := range parts {
		state := part.text("ActiveState")
		isMissing := state == "failed" || (part.idle(stop) && u.wantsDaemon(ctx, part))
		if !isMissing {
			continue
		}
		if !hasRunningPart {
			return call.Errorf(call.Failed, "%s %s: it is active, but its sub-unit %s is %s; call service.restart "+
				"%[2]s; %[5]s",
				w.action.verb, u.name, part.name, state, settleHint)
		}
		w.warn("its sub-unit " + part.name + " is " + state)
	}
	return nil
}

// wantsDaemon reports whether the unit starts a part that is no task, and whose conditions were met.
func (u *unit) wantsDaemon(ctx context.Context, part *unit) bool {
	wanted := slices.Concat(get[[]string](u.props, "Wants"), get[[]string](u.props, "Requires"))
	p, _ := part.service(ctx) // A part that cannot be read proves nothing.
	isDaemon := slices.Contains([]string{"forking", "notify", "notify-reload", "dbus"}, get[string](p, "Type"))
	return isDaemon && slices.Contains(wanted, part.name) && !part.hasUnmetCondition()
}

func (u *unit) hasUnmetCondition() bool {
	return get[uint64](u.props, "ConditionTimestamp") != 0 && !get[bool](u.props, "ConditionResult")
}

// confirmStopped returns an error if another unit has started the unit again. It has to wait for that, since a timer
// or a socket's client may come a moment later.
func (u *unit) confirmStopped(ctx context.Context, w *watch) error {
	starters := slices.Concat(get[[]string](u.props, "TriggeredBy"), get[[]string](u.props, "UpheldBy"))
	if len(starters) == 0 {
		return nil
	}

	if err := w.pause(ctx, w.settle, u); err != nil || stop.idle(u) {
		return err
	}
	return call.Errorf(call.Failed, "stop %s: another unit started it again; first stop %s; %s",
		u.name, strings.Join(starters, ", "), settleHint)
}

// startsUnconfirmed reports whether the unit runs a process that does not tell systemd when it is ready.
func (u *unit) startsUnconfirmed(ctx context.Context) bool {
	p, _ := u.service(ctx) // findFault reports the error.
	return u.hasProcess() && slices.Contains([]string{"simple", "exec", "idle"}, get[string](p, "Type"))
}

// nameWithin names the unit in a message about an action on whole.
func (u *unit) nameWithin(whole *unit) string {
	if u == whole {
		return u.name
	}
	return u.name + ", a sub-unit of " + whole.name
}

func (u *unit) hasProcess() bool { return u.text("SubState") == "running" }

func (u *unit) isStopping() bool { return u.text("ActiveState") == "deactivating" }

func (u *unit) changedAt() uint64 { return get[uint64](u.props, "StateChangeTimestampMonotonic") }

// invocation returns an id that changes with each start of the unit.
func (u *unit) invocation() string { return string(get[[]byte](u.props, "InvocationID")) }
