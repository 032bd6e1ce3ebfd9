package job_test

import (
	"context"
	"log/slog"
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

func TestOnlyRolloutsThatTakeMachinesOutOfServiceTakeTurns(t *testing.T) {
	t.Parallel()
	list := func(isDryRun bool, p steps.Plan) *steps.Plan {
		p.List = &steps.List{DryRun: isDryRun}
		return &p
	}
	reboots := steps.Plan{Effect: module.Destroy, Restarts: true}
	cleans := steps.Plan{Effect: module.Change, Cleanup: time.Minute}
	for _, tt := range []struct {
		name, method, args string
		steps              *steps.Plan
		isStaged, want     bool
	}{
		{"a reboot", "reboot.now", `{}`, nil, true, true},
		{"a reboot at once", "reboot.now", `{}`, nil, false, false},
		{"the dry run of a reboot", "reboot.now", `{"dry_run":true}`, nil, true, false},
		{"another change", "service.restart", `{}`, nil, true, false},
		{"steps with always", steps.Method, "", list(false, cleans), true, true},
		{"their dry run", steps.Method, "", list(true, cleans), true, false},
		{"steps that reboot", steps.Method, "", list(false, reboots), true, true},
		{"other steps", steps.Method, "", list(false, steps.Plan{Effect: module.Change}), true, false},
		{"steps that read", steps.Method, "", list(false, steps.Plan{Effect: module.Read, Cleanup: 1}), true, false},
	} {
		p := &job.Plan{Order: &call.Order{Method: tt.method}}
		p.Args, p.Steps = []byte(tt.args), tt.steps
		if tt.isStaged {
			p.Rollout = new(job.Rollout)
		}
		if got := p.TakesTurns(); got != tt.want {
			t.Errorf("%s: takesTurns = %t; want %t", tt.name, got, tt.want)
		}
	}
}

// contender is a rollout that drains machines, one in each stage. A machine works for 10 s, and has a timeout of 12 s.
type contender struct {
	machines string
	given    time.Duration
	prepare  func(req *job.Request)
	act      func(r *job.Run) // It runs at the start of the test.
	want     string
}

// drainer is the wire of a contender.
type drainer struct{ *script }

func (d drainer) Send(m string, again bool, shared, part []byte) error {
	d.answer(10*time.Second, m)
	return d.script.Send(m, again, shared, part)
}

func (drainer) Ask(string, uint64, bool) error { return nil }

func newContender(t *testing.T, shared *job.Shared, c contender) *script {
	t.Helper()
	names := strings.Fields(c.machines)
	req := inStages(request(t, 12*time.Second, nil, names...), 0, names...)
	req.Operator = "ann"
	if c.prepare != nil {
		c.prepare(&req)
	}
	p, err := job.NewPlan(req)
	if err != nil {
		t.Fatal(err)
	}
	p.Steps = &steps.Plan{List: new(steps.List), Effect: module.Change, Cleanup: time.Second}

	s := newScript(t, req)
	s.run = job.NewRun(p, shared, slog.New(slog.DiscardHandler))
	return s
}

// listSends carries a contender out, and returns the second in which each of its machines got the call.
func listSends(ctx context.Context, s *script) string {
	if err := s.run.Do(ctx, drainer{s}, s.shelf); err != nil {
		return err.Error()
	}
	var sends []string
	for _, e := range s.events {
		sends = append(sends, e.at.Truncate(time.Second).String()+" "+e.what)
	}
	return strings.Join(sends, ", ")
}

func TestRolloutsRunOneStageAtATime(t *testing.T) {
	const second = time.Second
	after := func(d time.Duration, act func(*job.Run)) func(*job.Run) {
		return func(r *job.Run) { time.AfterFunc(d, func() { act(r) }) }
	}
	for name, contenders := range map[string][]contender{
		"stages go in the order in which they became ready": {
			{machines: "a b", want: "0s send a, 30s send b"},
			{machines: "b c", given: second, want: "10s send b, 40s send c"},
			{machines: "b", given: 2 * second, want: "20s send b"},
		},
		"rollouts without a common machine do not wait": {
			{machines: "a b", want: "0s send a, 10s send b"},
			{machines: "c d", given: second, want: "1s send c, 11s send d"},
		},
		"a stage that waits is not starved by rollouts on parts of its machines": {
			{machines: "a", want: "0s send a"},
			{machines: "a b", given: second, want: "10s send a, 30s send b"},
			{machines: "b", given: 2 * second, want: "20s send b"},
		},
		"a rollout holds nothing in the pause between its stages": {
			{
				machines: "a b", prepare: func(req *job.Request) { req.Rollout.Rules.Pause = time.Minute },
				want: "0s send a, 1m10s send b",
			},
			{machines: "a b", given: second, want: "10s send a, 20s send b"},
		},
		"a stage that is paused while it waits loses its place": {
			{machines: "a", want: "0s send a"},
			{machines: "a", given: second, want: "1m0s send a", act: func(r *job.Run) {
				time.AfterFunc(3*second, func() { r.Hold("bob") })
				time.AfterFunc(time.Minute, func() { r.GoOn(1) })
			}},
			{machines: "a", given: 2 * second, want: "10s send a"},
		},
		"a stage that is cancelled while it waits is never sent": {
			{machines: "a", want: "0s send a"},
			{machines: "a b", given: second, act: after(3*second, func(r *job.Run) { r.Cancel() })},
			{machines: "b", given: 2 * second, want: "3s send b"},
		},
		"a machine that is refused while its stage waits gets no call": {
			{machines: "a", want: "0s send a"},
			{machines: "a b", given: second, want: "10s send b", act: after(3*second, func(r *job.Run) {
				r.Refuse("a", call.Errorf(call.Denied, "it is in maintenance"))
			})},
		},
		"a stage whose order expires while it waits is never sent": {
			{machines: "a", given: time.Hour - 5*second, want: "59m55s send a"},
			{machines: "a", given: time.Hour - 4*second},
		},
		"with --no-turn a stage does not wait, but others wait for it": {
			{machines: "a b", want: "0s send a, 15s send b"},
			{
				machines: "a", given: 5 * second, prepare: func(req *job.Request) { req.Rollout.Rules.NoTurn = true },
				want: "5s send a",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				shared := new(job.Shared)
				var all sync.WaitGroup
				for i, c := range contenders {
					s := newContender(t, shared, c)
					if c.act != nil {
						c.act(s.run)
					}
					all.Go(func() {
						time.Sleep(c.given)
						if got := listSends(t.Context(), s); got != c.want {
							t.Errorf("rollout %d: %q; want %q", i+1, got, c.want)
						}
					})
				}
				all.Wait()
			})
		})
	}
}

func TestStageThatWasRunningHasItsTurnAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := new(job.Shared)
		givenAgo := func(d time.Duration) func(*job.Request) {
			return func(req *job.Request) { req.Created, req.Rollout.State.Since = time.Now().Add(-d), time.Time{} }
		}
		newer := newContender(t, shared, contender{machines: "a", prepare: givenAgo(time.Minute)})
		older := newContender(t, shared, contender{machines: "a", prepare: givenAgo(time.Hour)})
		running := newContender(t, shared, contender{
			machines: "a b", prepare: func(req *job.Request) { req.Rollout.State.Begun = 1 },
		})
		runs := []*job.Run{newer.run, older.run, running.run}
		for _, r := range runs {
			r.Resume(false)
		}
		job.ReclaimTurns(runs)

		running.answer(7*time.Second, "a")
		var all sync.WaitGroup
		for s, want := range map[*script]string{older: "7s send a", newer: "17s send a", running: "27s send b"} {
			all.Go(func() {
				if got := listSends(t.Context(), s); got != want {
					t.Errorf("%q; want %q", got, want)
				}
			})
		}
		synctest.Wait()
		if got, want := newer.run.Watch(0).Rolling.WaitsFor, "job "+running.run.Plan.ID.String()+" of ann"; got != want {
			t.Errorf("the stage waits for %q; want %q", got, want)
		}
		all.Wait()
	})
}
