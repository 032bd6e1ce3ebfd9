package job_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/work/job"
	"dominion/rollout"
	"dominion/target"
)

// noProbes is a wire whose machines never answer a probe.
type noProbes struct{ job.NoPartners }

func (noProbes) Probe(context.Context, *fleetpb.Branch) map[string]probe.Report { return nil }

// Probe records the first probe of a series, and answers as s.health says.
func (s *script) Probe(_ context.Context, reach *fleetpb.Branch) map[string]probe.Report {
	if now := time.Now(); now.Sub(s.probed) > 2*time.Second {
		record[error](s, nil, "", "probe "+reach.Machines)
	}
	s.probed = time.Now()

	names, _ := target.Unfold(reach.Machines)
	reports := make(map[string]probe.Report)
	for _, name := range names {
		reports[name] = probe.Report{Outcome: probe.Checked}
		if health := s.health[name]; health != nil {
			reports[name] = health(time.Since(s.began))
		}
	}
	return reports
}

func (s *shelf) KeepHealth(_ context.Context, _ call.JobID, h job.Health) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.health = h
	return nil
}

// during returns a machine that gives a report for some time, and is well otherwise.
func during(from, to time.Duration, report probe.Report) func(time.Duration) probe.Report {
	return func(now time.Duration) probe.Report {
		if now < from || now >= to {
			return probe.Report{Outcome: probe.Checked}
		}
		return report
	}
}

var (
	silence = probe.NewReport(probe.Silent, "off")
	looping = probe.Report{Outcome: probe.Checked, Services: []probe.Service{{Name: "x.service", Restarts: 1}}}
)

func withHealthCheck(t *testing.T, begun int, stages ...string) job.Request {
	t.Helper()
	req := inStages(request(t, 0, nil, strings.Fields(strings.Join(stages, " "))...), begun, stages...)
	req.Rollout.Rules = rollout.Rules{HealthyFor: time.Minute, IgnoreUnreachable: true}
	return req
}

func (s *script) deliverAfter(d time.Duration, res call.Result) {
	time.AfterFunc(d, func() { s.run.Deliver(res) })
}

func TestSuccessIsFinalOnlyAfterTheCheckAlsoInTheLastStage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, withHealthCheck(t, 0, "a", "b c"))
		s.health["c"] = during(100*time.Second, time.Hour, silence)
		s.answer(time.Second, "a")
		s.deliverAfter(65*time.Second, call.Result{Machine: "b", Output: []byte(`1`)})
		s.deliverAfter(70*time.Second, call.Result{Machine: "c", Output: []byte(`1`), Detail: "a warning"})
		time.AfterFunc(time.Minute, func() {
			snap := s.run.Watch(0)
			isBusy := s.run.Busy(func(string) bool { return true })
			if snap.Counts.Done() > 0 || s.run.Kept("a") || isBusy || time.Until(snap.Rolling.Until) != time.Second {
				t.Errorf("during the wait: %+v, %+v, busy: %t", snap.Counts, snap.Rolling, isBusy)
			}
		})

		got := s.play(t, "0s probe a, 0s send a, 1m1s probe a, 1m1s send b, 1m1s send c, 2m10s probe b,c, 2m56s end")
		wantCode(t, got, call.OK, "", "a", "b")
		wantCode(t, got, call.Failed, "ran, but then the machine did not respond: off; a warning", "c")
		if string(got["c"].Output) != "1" {
			t.Errorf("the output of c is %q; want 1", got["c"].Output)
		}
	})
}

func TestRestartedServiceIsWatchedOnceMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, withHealthCheck(t, 0, "a b c", "d"))
		s.health["b"] = during(time.Second, 70*time.Second, looping)
		s.health["c"] = during(time.Second, time.Hour, looping)
		s.answer(time.Second, "a", "b", "c")
		got := s.play(t, "0s probe a,b,c, 0s send a, 0s send b, 0s send c, 1m1s probe a,b,c, 2m1s probe b,c, 2m1s end")
		wantCode(t, got, call.OK, "", "a", "b")
		wantCode(t, got, call.Failed, "ran, but then x.service kept being restarted", "c")
		wantCode(t, got, call.Stopped, "", "d")
	})
}

func TestCancellationEndsTheWaitWithoutASuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, withHealthCheck(t, 0, "a", "b"))
		s.answer(time.Second, "a")
		s.cancelAfter(5 * time.Second)
		got := s.play(t, "0s probe a, 0s send a, 5s end")
		wantCode(t, got, call.Failed, "ran, but the job was cancelled before the machine's health check", "a")
		wantCode(t, got, call.Cancelled, "", "b")
	})
}

func TestMachineThatGoesSilentDuringItsCallStopsACheckedRollout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, withHealthCheck(t, 0, "a", "b", "c"))
		s.sends["a"] = []error{errAway}
		s.deliverAfter(time.Second, call.Result{Machine: "b", Code: call.SessionLost})
		got := s.play(t, "0s probe a, 0s send a, 0s send b, 1s end")
		wantCode(t, got, call.SessionLost, "", "b")
		wantCode(t, got, call.Stopped, "stopped in stage 2 of 3", "c")
	})
}

func TestRestartKeepsTheTimeOfTheCheckAndTheOldFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := probe.Report{Outcome: probe.Checked, Services: []probe.Service{{Name: "x.service", IsFailed: true}}}
		req := withHealthCheck(t, 1, "a")
		req.Rollout.Health.Before = map[string]probe.Report{"a": old}
		req.Rollout.Health.CheckAt = time.Now().Add(9 * time.Second)
		s := newScript(t, req)
		s.health["a"] = during(0, time.Hour, old)
		s.run.Resume(false)
		s.answer(time.Second, "a")
		wantCode(t, s.play(t, "0s ask a, 9s probe a, 9s end"), call.OK, "", "a")
	})
}

func TestMachinesOfARestartedSubOverlordGetTimeToReturn(t *testing.T) {
	for name, tt := range map[string]struct {
		started time.Duration
		end     string
		want    call.Code
	}{
		"it has restarted":        {50 * time.Second, "2m11s", call.OK},
		"it ran before the order": {-time.Second, "1m47s", call.Failed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t, withHealthCheck(t, 0, "a"))
				s.health["a"] = func(now time.Duration) probe.Report {
					report := during(time.Second, 130*time.Second, silence)(now)
					report.SiteUptime = now - tt.started
					return report
				}
				s.answer(time.Second, "a")
				wantCode(t, s.play(t, "0s probe a, 0s send a, 1m1s probe a, "+tt.end+" end"), tt.want, "", "a")
			})
		})
	}
}

// newChanges returns a rollout of a change over a, b and c, with a pause. Each call takes a second, and a soon dies.
func newChanges(t *testing.T, change func(*job.Request)) *script {
	t.Helper()
	req := inStages(request(t, 0, nil, "a", "b", "c"), 0, "a", "b", "c")
	req.Rollout.Rules = rollout.Rules{Pause: time.Minute}
	change(&req)
	s := newScript(t, req)
	s.health["a"] = during(10*time.Second, time.Hour, silence)
	s.onSend = func(m string) { s.deliverAfter(time.Second, call.Result{Machine: m}) }
	return s
}

func TestNextStageChecksTheMachinesOfTheLast(t *testing.T) {
	const (
		stopped   = "0s probe a, 0s send a, 1m1s probe a, 1m47s end"
		unchecked = "0s send a, 1m1s send b, 2m2s send c, 2m3s end"
	)
	for name, tt := range map[string]struct {
		change func(*job.Request)
		want   string
	}{
		"by default":          {func(*job.Request) {}, stopped},
		"also if unreachable": {func(r *job.Request) { r.Rollout.Rules.IgnoreUnreachable = true }, stopped},
		"not if switched off": {func(r *job.Request) { r.Rollout.Rules.NoHealthCheck = true }, unchecked},
		"also after the wait": {
			func(r *job.Request) { r.Rollout.Rules.HealthyFor = 5 * time.Second },
			"0s probe a, 0s send a, 6s probe a, 1m6s probe a, 1m52s end",
		},
		"tolerated": {
			func(r *job.Request) { r.Rollout.Rules.MaxFailures.Count = 1 },
			"0s probe a, 0s send a, 1m1s probe a, 1m47s send b, 2m48s probe b, 2m48s send c, 2m49s end",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newChanges(t, tt.change)
				s.play(t, tt.want)
				isNamed := strings.Contains(s.shelf.reason, "a failed the health check")
				if isNamed != (tt.want != unchecked) || isNamed != (len(s.shelf.health.Lost) == 1) {
					t.Errorf("the reason is %q, with %+v", s.shelf.reason, s.shelf.health)
				}
			})
		})
	}
}

func TestPauseDuringTheCheckHoldsTheStage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newChanges(t, func(*job.Request) {})
		s.health["a"] = during(10*time.Second, 70*time.Second, silence)
		time.AfterFunc(65*time.Second, func() { s.run.Hold("alice") })
		time.AfterFunc(5*time.Minute, func() { s.run.GoOn(2) })
		s.play(t, "0s probe a, 0s send a, 1m1s probe a, 5m0s probe a, 5m0s send b, 6m1s probe b, 6m1s send c, 6m2s end")
	})
}

func TestLostMachineStillCountsAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req := inStages(request(t, 0, nil, "a", "b"), 1, "a", "b")
		req.Rollout.Health.Lost = []string{"a"}
		s := newScript(t, req)
		s.restore(call.OK, "", "a")
		s.run.Resume(false)
		wantCode(t, s.play(t, "0s end"), call.Stopped, "stopped in stage 1 of 2", "b")
	})
}
