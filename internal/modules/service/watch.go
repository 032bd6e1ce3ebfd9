package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dominion/internal/sys/await"
)

const (
	// defaultSettle repeats the default of Settling.Settle.
	defaultSettle = 2 * time.Second
	// answerTime is how long before the call's timeout a watch stops, to leave time for a last look and the answer.
	answerTime = 500 * time.Millisecond
	// lookPause is the pause between two looks at a unit that is between two states.
	lookPause = 50 * time.Millisecond
)

// A watch observes units after systemd has finished an action.
type watch struct {
	action action
	// settle is how long a unit must keep its new state. Zero means that systemd's verdict is enough.
	settle time.Duration
	// isCutShort reports whether the call's timeout has shortened a pause.
	isCutShort bool
	warnings   []string
}

// pause waits for d, or until the call's timeout is near. Then it reads the state of the units again.
func (w *watch) pause(ctx context.Context, d time.Duration, units ...*unit) error {
	deadline, hasDeadline := ctx.Deadline()
	left := time.Until(deadline) - answerTime
	if hasDeadline && left < d && !w.isCutShort {
		w.isCutShort = true
		w.warn("the timeout cut the check short, so the state may still change; use a longer timeout, or settle=0")
	}
	if w.isCutShort {
		d = left
	}

	if err := await.Sleep(ctx, d); err != nil {
		return fmt.Errorf("%s %s: systemd completed the operation, but the unit's state was not verified: %w",
			w.action.verb, units[0].name, err)
	}
	return refreshUnits(ctx, units)
}

// pauseWhile waits until no unit is busy, or until the call's timeout is near.
func (w *watch) pauseWhile(ctx context.Context, isBusy func(*unit) bool, units []*unit) error {
	for !w.isCutShort && slices.ContainsFunc(units, isBusy) {
		if err := w.pause(ctx, lookPause, units...); err != nil {
			return err
		}
	}
	return nil
}

func (w *watch) warn(text string) { w.warnings = append(w.warnings, text) }

func refreshUnits(ctx context.Context, units []*unit) error {
	for _, u := range units {
		if err := u.refresh(ctx); err != nil {
			return err
		}
	}
	return nil
}
