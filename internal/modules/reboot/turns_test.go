package reboot

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/sys/turn"
)

func enterCall(t *testing.T, table *turn.Table) (context.Context, *turn.Call) {
	c := &turn.Call{OnWait: func(string) {}, MayGoOn: func() error { return nil }}
	return table.Enter(t.Context(), c), c
}

// The machine has no logind, so that error shows when the reboot would have been planned.
func TestOnlyARoutineRebootWaitsForPackagesAndThenForOtherWork(t *testing.T) {
	for _, c := range []struct {
		in        NowIn
		isUpdated bool // isUpdated reports whether the package change leaves a wish for a restart.
		wantWait  time.Duration
		wantPlan  bool
	}{
		{NowIn{IfWanted: true}, true, 3 * time.Minute, true},
		{NowIn{IfWanted: true}, false, time.Minute, false},
		{NowIn{IfWanted: true, Force: true}, true, 0, false},
		{NowIn{IfWanted: true, Delay: time.Second}, true, 0, false},
		{NowIn{IfWanted: true, DryRun: true}, true, 0, false},
		{NowIn{}, true, 0, true},
	} {
		m := at(t, "x")
		synctest.Test(t, func(t *testing.T) {
			var table turn.Table
			listCtx, list := enterCall(t, &table)
			unlock, _ := turn.Lock(listCtx, "packages")
			go func() {
				defer list.Leave()
				time.Sleep(time.Minute)
				if c.isUpdated {
					put(t, m.root+"/run/reboot-required", "")
				}
				unlock()
				time.Sleep(time.Minute)
				if _, err := turn.Lock(listCtx, "packages"); err != nil { // The list has another package step.
					t.Error(err)
				}
				time.Sleep(time.Minute)
			}()

			began := time.Now()
			ctx, _ := enterCall(t, &table)
			ctx, stop := context.WithTimeout(ctx, 10*time.Minute)
			defer stop()
			_, err := m.now(ctx, nil, c.in)
			waited := time.Since(began).Round(time.Second)
			hasPlanned := strings.Contains(fmt.Sprint(err), "no systemd-logind")
			if waited != c.wantWait || hasPlanned != c.wantPlan {
				t.Errorf("now(%+v) = %v after %s; want a plan %v after %s", c.in, err, waited, c.wantPlan, c.wantWait)
			}
			time.Sleep(time.Hour)
		})
	}
}
