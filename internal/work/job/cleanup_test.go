package job_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
	"dominion/internal/work/steps"
	"dominion/module"
)

// watchedShelf calls a function before it stores results.
type watchedShelf struct {
	*shelf
	before func()
}

func (s watchedShelf) KeepResults(ctx context.Context, id call.JobID, groups []job.Group, end *job.End) error {
	s.before()
	return s.shelf.KeepResults(ctx, id, groups, end)
}

func newCleaner(t *testing.T, shared *job.Shared, c contender) *script {
	t.Helper()
	s := newContender(t, shared, c)
	list := &steps.List{Steps: []steps.Step{{Call: "test.ping"}, {Call: "test.ping", Always: true}}}
	s.run.Plan.Steps = steps.NewPlan(list, func(string) []module.Schema {
		return []module.Schema{{Effect: module.Change, Timeout: "1s"}}
	})
	return s
}

func TestMissingCleanupStopsWaitingRolloutsBeforeItIsStored(t *testing.T) {
	for _, tt := range []struct {
		name, output string
		code         call.Code
		stops        bool
	}{
		{name: "success"},
		{name: "the call was never sent", code: call.NoSession},
		{name: "the work fails", code: call.Failed, output: `{"steps":[{"status":"failed"},{"status":"ok"}]}`},
		{
			name: "the cleanup fails", code: call.Failed, output: `{"steps":[{"status":"ok"},{"status":"failed"}]}`,
			stops: true,
		},
		{name: "the machine is lost", code: call.SessionLost, stops: true},
		{name: "the outcome is unknown", code: call.Unknown, stops: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				shared := new(job.Shared)
				first := newCleaner(t, shared, contender{machines: "a"})
				second := newCleaner(t, shared, contender{machines: "a b"})
				unrelated := newCleaner(t, shared, contender{machines: "b"})
				var all sync.WaitGroup
				for i, s := range []*script{second, unrelated} {
					all.Go(func() {
						time.Sleep(time.Duration(i+1) * time.Second)
						isStopped := tt.stops && s == second
						if got := listSends(t.Context(), s); (got == "") != isStopped {
							t.Errorf("rollout %d has done %q; want stopped: %t", i+2, got, isStopped)
						}
					})
				}

				time.AfterFunc(5*time.Second, func() {
					first.run.Deliver(call.Result{Machine: "a", Code: tt.code, Output: []byte(tt.output)})
				})
				store := watchedShelf{shelf: first.shelf, before: func() {
					if why := second.run.Watch(0).Reason; strings.HasSuffix(why, "is missing on a") != tt.stops {
						t.Errorf("the second rollout has the reason %q; want stopped: %t", why, tt.stops)
					}
				}}
				if err := first.run.Do(t.Context(), first, store); err != nil {
					t.Error(err)
				}
				all.Wait()
			})
		})
	}
}

func TestResumedRolloutRemembersItsMissingCleanup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := new(job.Shared)
		first := newCleaner(t, shared, contender{machines: "a b", prepare: func(req *job.Request) {
			req.Rollout.State.Begun = 2
			req.Rollout.Rules.IgnoreUnreachable = true
		}})
		first.restore(call.SessionLost, "", "a")
		first.run.Resume(false)
		job.ReclaimTurns([]*job.Run{first.run})

		second := newCleaner(t, shared, contender{machines: "b"})
		wantCode(t, second.play(t, "0s end"), call.Stopped, "is missing on a", "b")
	})
}
