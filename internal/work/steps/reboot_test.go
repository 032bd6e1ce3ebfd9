package steps_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/sys/turn"
	"dominion/internal/work/steps"
	"dominion/module"
)

func TestReplacedRebootCleansUpOnlyWhenNoRestartIsDue(t *testing.T) {
	const list = "[{call: reboot.now, with: {wait: true}}, {run: work}, {run: undrain, always: true}]"
	for _, c := range []struct {
		name       string
		delay      time.Duration // delay belongs to the other job's restart.
		isStriking bool
		wantWait   time.Duration
	}{
		{"restart is hours away", 8 * time.Hour, false, 0},
		{"restart strikes", 30 * time.Second, true, 30 * time.Second},
		{"restart never comes", 30 * time.Second, false, 330 * time.Second},
	} {
		plan := read(t, list).Plan
		synctest.Test(t, func(t *testing.T) {
			var table turn.Table
			var ran []string
			var marks []steps.Mark
			leaving := make(chan struct{})
			host := steps.Host{
				AnnounceRestart: func(context.Context, steps.Restart) (bool, error) { return false, nil },
				Room:            room, Progress: io.Discard, Record: func(string, steps.Outcome) {}, Leaving: leaving,
				Allow: func() error { return nil },
				Save: func(m steps.Mark) error {
					marks = append(marks, m)
					return nil
				},
				Call: func(ctx context.Context, method string, _ []byte, _ func([]byte) error) ([]byte, error) {
					if ran = append(ran, method); method != "reboot.now" {
						return nil, nil
					}
					turn.FindCall(ctx).BeginReboot(false).Plan(time.Now().Add(time.Hour), true)
					other := &turn.Call{Job: turn.Job{Operator: "bob"}}
					table.Enter(ctx, other)
					other.BeginReboot(false).Plan(time.Now().Add(c.delay), false)
					return nil, module.ErrLater
				},
			}
			if c.isStriking {
				time.AfterFunc(c.delay, func() { close(leaving) })
			}

			run, began := steps.NewRun(plan, nil), time.Now()
			run.Attach(host, nil)
			_, err := run.Do(table.Enter(t.Context(), &turn.Call{OnRestartLost: run.FailReboot}))
			waited, isPaused := time.Since(began), errors.Is(err, module.ErrLater)
			if waited < c.wantWait || waited > c.wantWait+time.Second || isPaused != c.isStriking {
				t.Fatalf("%s: Do = %v after %s; want %s", c.name, err, waited, c.wantWait)
			}
			if c.isStriking {
				run, host.Leaving = steps.NewRun(plan, nil), nil
				run.Attach(host, marks)
				_, err = run.Do(t.Context())
			}
			if err == nil || !strings.Contains(err.Error(), "of bob has replaced") ||
				!slices.Equal(ran, []string{"reboot.now", "command.shell"}) {
				t.Errorf("%s: %v ran: %v; want the cleanup alone, and a failure that names bob", c.name, ran, err)
			}
		})
	}
}
