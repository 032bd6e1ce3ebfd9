package job_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
)

func TestHeldOrderIsOfferedEachMinuteAndAtItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, timed(t, 90*time.Second))
		s.sends["m"] = []error{job.ErrHeld, job.ErrHeld}
		s.answer(91*time.Second, "m")
		wantCode(t, s.play(t, "0s send m, 1m0s send m, 1m30s send m, 1m31s end"), call.OK, "", "m")
	})
}

func TestMachineThatHoldsATimedOrderIsLeftAloneUntilItIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, timed(t, 10*time.Minute))
		time.AfterFunc(time.Minute, func() {
			if s.run.Busy(func(string) bool { return true }) {
				t.Error("the order keeps the overlord from stopping")
			}
		})
		s.answer(10*time.Minute+11*time.Second, "m")
		s.play(t, "0s send m, 10m10s ask m, 10m11s end")
	})
}

func TestTimedOrderThatRanWhileTheOverlordWasDownIsFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req := timed(t, time.Minute)
		time.Sleep(3 * time.Hour)
		s := newScript(t, req)
		s.run.Resume(false)
		s.answer(time.Second, "m")
		wantCode(t, s.play(t, "0s ask m, 1s end"), call.OK, "", "m")
	})
}

func TestQueriesFollowWhatTheMachineDoes(t *testing.T) {
	const second = time.Second
	for _, tt := range []struct {
		name   string
		script func(s *script)
		want   string
	}{
		{"a query that cannot be sent is repeated", func(s *script) {
			s.asks["m"] = []error{errFull}
			time.AfterFunc(2*second, func() { s.run.Finishing("m") })
			s.answer(8*second, "m")
		}, "0s send m, 2s ask m, 7s ask m, 8s end"},
		{"a machine without a session is not asked again", func(s *script) {
			s.asks["m"] = []error{errAway}
			time.AfterFunc(second, func() { s.run.Lost("m") })
			s.answer(time.Minute, "m")
		}, "0s send m, 1s ask m, 1m0s end"},
		{"a call that was sent late is watched too", func(s *script) {
			s.sends["m"] = []error{errAway}
			time.AfterFunc(time.Minute, func() { s.run.Arrived("m") })
			s.answer(71*second, "m")
		}, "0s send m, 1m0s send m, 1m10s ask m, 1m11s end"},
		{"a refusal after the cancellation is checked at once", func(s *script) {
			s.cancelAfter(second)
			time.AfterFunc(2*second, func() { s.run.Deliver(call.Result{Machine: "m", Code: call.Busy}) })
			s.answer(3*second, "m")
		}, "0s send m, 1s cancel m, 2s ask m, 3s end"},
		{"an unconfirmed cancellation is sent once more", func(s *script) {
			s.cancelAfter(second)
		}, "0s send m, 1s cancel m, 6s cancel m, 6s end"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t, waiting(t, 0, "m"))
				tt.script(s)
				s.play(t, tt.want)
			})
		})
	}
}

func TestRetriesKeepTheirOwnTimesButShareAScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, waiting(t, 0, "a", "b", "c"))
		for m, after := range map[string]time.Duration{"a": 1000, "b": 1010, "c": 2000} {
			time.AfterFunc(after*time.Millisecond, func() { s.run.Deliver(call.Result{Machine: m, Code: call.Busy}) })
		}
		s.answer(8*time.Second, "a", "b", "c")
		s.play(t, "0s send a, 0s send b, 0s send c, 6s ask a, 6.05s ask b, 7s ask c, 8s end")
	})
}

func TestResultThatOvertakesAFailedSendStands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := &fleet{run: newRun(t, waiting(t, 0, "m", "slow"))}, new(shelf)
		f.answer = func(m string, _ *fleetpb.Call) (*call.Result, error) {
			if m == "slow" {
				return nil, nil
			}
			f.run.Deliver(call.Result{Machine: m})
			return nil, errFull
		}
		time.AfterFunc(7*time.Second, func() { f.run.End("slow", call.Result{Code: call.Denied}) })
		if err := f.run.Do(t.Context(), f, s); err != nil || len(f.sent) != 2 {
			t.Errorf("Do = %v after calls to %v; want one to each machine", err, f.sent)
		}
		got := account(t, f.run, s)
		wantCode(t, got, call.OK, "", "m")
		wantCode(t, got, call.Denied, "", "slow")
	})
}

func TestTerminalIsNotAwaitedLongAfterItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, request(t, 0, nil, "m"))
		s.run.Plan.Order.Method = stream.MethodTerminal
		s.asks["m"] = []error{errAway}
		time.AfterFunc(time.Second, func() { s.run.Lost("m") })
		wantCode(t, s.play(t, "0s send m, 1s ask m, 31s end"), call.SessionLost, "", "m")
	})
}
