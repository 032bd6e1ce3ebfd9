package job_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/work/job"
)

// newSharedScript is newScript for a run that has things in common with others.
func newSharedScript(t *testing.T, shared *job.Shared, req job.Request) *script {
	t.Helper()
	p, err := job.NewPlan(req)
	if err != nil {
		t.Fatal(err)
	}
	s := newScript(t, req)
	s.run = job.NewRun(p, shared, slog.New(slog.DiscardHandler))
	return s
}

// In each case the overlord wakes from a long stall 4 s after it has sent an order with a timeout of 5 s.
func TestMachinesGetTimeAfterAStall(t *testing.T) {
	const second = time.Second
	direct := func(t *testing.T) job.Request { return request(t, 5*second, nil, "m") }
	below := func(t *testing.T) job.Request { return mapped(direct(t), "", hop("dc1", "m")) }
	goOffline := func(s *script) {
		s.asks["m"] = []error{errAway}
		time.AfterFunc(second, func() { s.run.Lost("m") })
	}
	for _, tt := range []struct {
		name    string
		request func(*testing.T) job.Request
		script  func(s *script)
		want    string
		code    call.Code
	}{
		{"an answer that lay unread counts", direct, func(s *script) {
			s.answer(6*second, "m")
		}, "0s send m, 6s end", call.OK},
		{"a machine may return", direct, func(s *script) {
			goOffline(s)
			s.answer(90*second, "m")
		}, "0s send m, 1s ask m, 1m30s end", call.OK},
		{"the grace has a limit", direct, goOffline, "0s send m, 1s ask m, 1m34s cancel m, 1m34s end", call.SessionLost},
		{"a cancellation may be confirmed", direct, func(s *script) {
			s.cancelAfter(second)
			s.answer(9*second, "m")
		}, "0s send m, 1s cancel m, 9s end", call.OK},
		{"a cancelled job waits less", direct, func(s *script) {
			goOffline(s)
			s.cancelAfter(2 * second)
		}, "0s send m, 1s ask m, 34s cancel m, 34s end", call.SessionLost},
		{"a sub-overlord's answer that lay unread counts", below, func(s *script) {
			s.answer(6*second, "m")
		}, "0s delegate dc1:m, 6s end", call.OK},
		{"a silent sub-overlord has a limit", below, func(*script) {}, "0s delegate dc1:m, 1m34s end", call.NoAnswer},
		{"a sub-overlord may return", below, func(s *script) {
			s.hops["dc1"], s.up["dc1"] = []attempt{fails(errFell), reports(group(call.OK, 0))}, time.Minute
		}, "0s delegate dc1:m, 1m0s delegate dc1:m, 1m0s end", call.OK},
		{"a sub-overlord may confirm a cancellation", below, func(s *script) {
			s.cancelAfter(second)
			s.answer(20*second, "m")
		}, "0s delegate dc1:m, 20s end", call.OK},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				shared := new(job.Shared)
				go lookEachSecond(t, &shared.Stalls)
				s := newSharedScript(t, shared, tt.request(t))
				time.AfterFunc(4*second, func() { shared.Stalls.PretendStall(time.Minute) })
				tt.script(s)
				wantCode(t, s.play(t, tt.want), tt.code, "", "m")
			})
		})
	}
}

func TestNextStageWaitsForItsMachinesAfterAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := new(job.Shared)
		go lookEachSecond(t, &shared.Stalls)
		s := newSharedScript(t, shared, inStages(request(t, 5*time.Second, nil, "a", "b"), 0, "a", "b"))
		time.AfterFunc(time.Second, func() { shared.Stalls.PretendStall(time.Minute) })
		s.answer(2*time.Second, "a")
		s.up["b"] = 80 * time.Second
		s.answer(81*time.Second, "b")
		wantCode(t, s.play(t, "0s send a, 1m20s send b, 1m21s end"), call.OK, "", "a", "b")
	})
}

func TestNextStageWaitsForItsMachinesAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, inStages(request(t, 5*time.Second, nil, "a", "b"), 1, "a", "b"))
		s.restore(call.OK, "", "a")
		s.run.Resume(false)
		s.up["b"] = 82 * time.Second
		s.answer(83*time.Second, "b")
		wantCode(t, s.play(t, "1m22s send b, 1m23s end"), call.OK, "", "b")
	})
}

// That is how a later stage reaches a sub-overlord that has restarted.
func TestOrderFromBeforeTheStartWaitsForReturningMachines(t *testing.T) {
	for _, tt := range []struct {
		name    string
		timeout time.Duration
		isOlder bool
		returns time.Duration
		want    string
		code    call.Code
	}{
		{"it returns", time.Minute, true, 20 * time.Second, "0s send m, 20s send m, 21s end", call.OK},
		{"it stays offline", 0, true, 0, "0s send m, 1m30s end", call.NoSession},
		{"the timeout comes first", time.Minute, true, 0, "0s send m, 59s end", call.NoSession},
		{"a new order does not wait", time.Minute, false, 0, "0s send m, 0s end", call.NoSession},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				shared, req := new(job.Shared), request(t, tt.timeout, nil, "m")
				if tt.isOlder {
					time.Sleep(time.Minute)
				}
				go lookEachSecond(t, &shared.Stalls)
				synctest.Wait()

				s := newSharedScript(t, shared, req)
				s.sends["m"] = []error{errAway}
				if tt.returns > 0 {
					time.AfterFunc(tt.returns, func() { s.run.Arrived("m") })
					s.answer(tt.returns+time.Second, "m")
				}
				wantCode(t, s.play(t, tt.want), tt.code, "", "m")
			})
		})
	}
}

func TestOrderFromBeforeTheStartWaitsForAReturningSubOverlord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared, req := new(job.Shared), mapped(request(t, time.Minute, nil, "m"), "", hop("dc1", "m"))
		time.Sleep(time.Minute)
		go lookEachSecond(t, &shared.Stalls)
		synctest.Wait()

		s := newSharedScript(t, shared, req)
		s.hops["dc1"], s.up["dc1"] = []attempt{fails(errAway), reports(group(call.OK, 0))}, 20*time.Second
		wantCode(t, s.play(t, "0s delegate dc1:m, 20s delegate dc1:m, 20s end"), call.OK, "", "m")
	})
}

func TestStageDoesNotWaitForAnOfflineMachineThatWasRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, inStages(request(t, 0, nil, "a", "b"), 0, "a b"))
		s.run.Resume(false)
		s.run.Refuse("a", call.Errorf(call.Denied, "it is in maintenance"))
		s.up["a"] = time.Minute
		s.answer(time.Second, "b")
		s.play(t, "0s send b, 1s end")
	})
}

func lookEachSecond(t *testing.T, s *job.Stalls) {
	s.Look(time.Second)
	for range await.Ticks(t.Context(), time.Second) {
		s.Look(time.Second)
	}
}
