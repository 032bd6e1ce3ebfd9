package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/deploy/upgrade"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/wire/stream"
)

// occupy adds a call to those that wait in a pool, and returns the function that ends it.
func occupy(t *testing.T, c *workerPool, method string) (end func()) {
	m, _ := sharedTable(t).Lookup(method)
	w := &Work{verdict: verdict{order: &call.Order{Job: call.NewJobID(time.Now()), Method: method}, method: m}}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, w)
	return func() { c.withdraw(w, nil, nil) }
}

func TestUpgradeWaitsForOtherJobs(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, method    string
		endsAfter, took time.Duration
		endStreams      bool
		says            string
	}{
		{name: "one that ends", method: "command.run", endsAfter: 950 * time.Millisecond, took: time.Second},
		{name: "one that goes on", method: "command.run", took: time.Minute, says: "still run after 1m0s: command.run"},
		{name: "one that only reads", method: "test.ping", took: time.Minute},
		{name: "a terminal", method: stream.MethodTerminal, took: time.Minute, says: "--end-streams"},
		{name: "a terminal that may be ended", method: stream.MethodTerminal, endStreams: true, took: time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := &Agent{workers: workerPool{running: 8, queued: 8}}
				c, began := &a.workers, time.Now()
				if end := occupy(t, c, tt.method); tt.endsAfter > 0 {
					time.AfterFunc(tt.endsAfter, end)
				}
				patience := upgrade.Patience{Wait: time.Minute, EndStreams: tt.endStreams}
				WantError(t, a.StopWhenIdle(Cancelled(t), call.JobID{}, patience), context.Canceled.Error())
				err := a.StopWhenIdle(t.Context(), call.JobID{}, patience)
				if time.Since(began) != tt.took {
					t.Errorf("it waited %s; want %s", time.Since(began), tt.took)
				}
				if tt.says != "" {
					WantError(t, err, tt.says)
				} else {
					WantNil(t, err)
					WantErrorCode(t, c.room("alice"), call.Unavailable)
					a.Reopen()
				}
				WantNil(t, c.room("alice"))
			})
		})
	}
}
