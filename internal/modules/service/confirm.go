package service

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/sys/await"
)

// confirmRunning returns an error unless the unit runs after a start, restart or reload, or has done its task.
// systemd reports success as soon as it has forked a simple service, and also if a condition prevents the start.
func (u *unit) confirmRunning(ctx context.Context, a action) error {
	first := u.invocation()
	if u.text("SubState") == "running" {
		if err := u.lookAgain(ctx, a); err != nil {
			return err
		}
	}

	p, err := u.service(ctx)
	if err != nil {
		return err
	}
	result := get[string](p, "Result")
	isTriggered := len(get[[]string](u.props, "TriggeredBy")) > 0
	isOnDemand := u.text("UnitFileState") == "static" && get[string](p, "Restart") == "no"
	isTask := get[string](p, "Type") == "oneshot" || (isTriggered || isOnDemand) && a.method != reload.method

	switch {
	case u.runs() && u.invocation() == first:
		return nil
	case get[uint64](u.props, "ConditionTimestamp") != 0 && !get[bool](u.props, "ConditionResult"):
		return call.Errorf(call.Failed, "%s %s: a condition in its file is not met", a.verb, u.name)
	case result != "" && result != "success":
		return u.failed(ctx, a, "failed")
	case isTask && u.text("ActiveState") == "inactive":
		return nil
	}
	return call.Errorf(call.Failed, "%s %s: it did not keep running", a.verb, u.name)
}

// confirmStopped returns an error if another unit has started the unit again.
func (u *unit) confirmStopped(ctx context.Context) error {
	starters := slices.Concat(get[[]string](u.props, "TriggeredBy"), get[[]string](u.props, "UpheldBy"))
	if len(starters) == 0 {
		return nil
	}

	if err := u.lookAgain(ctx, stop); err != nil || stop.idle(u) {
		return err
	}
	return call.Errorf(call.Failed, "stop %s: it was started again; first stop %s",
		u.name, strings.Join(starters, ", "))
}

// lookAgain reads the unit's state after it has had time to settle.
func (u *unit) lookAgain(ctx context.Context, a action) error {
	if err := await.Sleep(ctx, u.settleTime); err != nil {
		return fmt.Errorf("%s %s: systemd has done it, but the outcome is not checked: %w", a.verb, u.name, err)
	}
	return u.refresh(ctx)
}

// invocation returns an id that changes with each start of the unit.
func (u *unit) invocation() string { return string(get[[]byte](u.props, "InvocationID")) }
