package job_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
	"dominion/rollout"
)

// inStages makes a rollout of an order. Each stage is a list of names with spaces, and begun of them have begun.
func inStages(req job.Request, begun int, stages ...string) job.Request {
	req.Rollout = &job.Rollout{State: rollout.State{Begun: begun, Since: time.Now()}}
	req.Rollout.Rules.NoHealthCheck = true
	for _, names := range stages {
		req.Rollout.Stages = append(req.Rollout.Stages, rollout.Stage{Names: strings.Fields(names)})
	}
	return req
}

func TestFailureStopsTheRestOfItsOwnStage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req := mapped(request(t, 0, nil, "a", "b", "c", "d", "e"), "a,b,c,e", hop("dc1", "d"))
		s := newScript(t, inStages(req, 0, "a b c d", "e"))
		s.sends["a"] = []error{errAway}
		s.answer(time.Second, "d")
		got := s.play(t, "0s delegate dc1:d, 0s send a, 1s end")
		wantCode(t, got, call.Stopped, "stopped in stage 1 of 2", "b", "c", "e")
		wantCode(t, got, call.OK, "", "d")
	})
}

func TestUnknownNamesStopARolloutBeforeItsFirstStage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var unknown []string
		for i := range 52 {
			unknown = append(unknown, fmt.Sprintf("x%02d", i))
		}
		s := newScript(t, inStages(request(t, 0, unknown, "m"), 0, "m"))
		wantCode(t, s.play(t, "0s end"), call.Stopped, "stopped before its first stage", "m")
		if want := "52 failed and 0 tolerated: x[00-49] and 2 more"; !strings.HasSuffix(s.shelf.reason, want) {
			t.Errorf("the reason is %q; want %q", s.shelf.reason, want)
		}
	})
}

func TestLaterStageWaitsWhateverHappensToItsMachines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, inStages(request(t, 0, nil, "a", "b", "c"), 0, "a", "b c"))
		time.AfterFunc(time.Second, func() {
			s.run.Arrived("b")
			s.run.Refuse("c", call.Errorf(call.Denied, "revoked"))
			if now := s.run.Watch(0).Rolling; now.Step != rollout.Await || now.Stage != 1 {
				t.Errorf("the rollout is at %+v; want stage 1 running", now)
			}
		})
		s.answer(2*time.Second, "a")
		s.answer(3*time.Second, "b")
		wantCode(t, s.play(t, "0s send a, 2s send b, 3s end"), call.OK, "", "a", "b")
	})
}

func TestStoppedRolloutStillFetchesTheResultsOfItsStageAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, inStages(request(t, 0, []string{"x"}, "a", "b", "c"), 1, "a b", "c"))
		s.restore(call.Failed, "", "a")
		s.restore(call.UnknownName, "", "x")
		s.run.Resume(false)
		s.answer(time.Second, "b")
		wantCode(t, s.play(t, "0s ask b, 1s end"), call.Stopped, "", "c")
		if want := "2 failed and 0 tolerated: a,x"; !strings.HasSuffix(s.shelf.reason, want) {
			t.Errorf("the reason is %q; want %q", s.shelf.reason, want)
		}
	})
}

func TestPauseHoldsAStageThatWaitsForItsMachines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, inStages(request(t, 0, nil, "m"), 0, "m"))
		s.run.Resume(false)
		s.up["m"] = 10 * time.Second
		time.AfterFunc(time.Second, func() { s.run.Hold("alice") })
		time.AfterFunc(time.Minute, func() { s.run.GoOn(1) })
		s.answer(61*time.Second, "m")
		s.play(t, "1m0s send m, 1m1s end")
	})
}

func TestStageDoesNotWaitForAMachineThatIsNoLongerEnrolled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := newRun(t, inStages(request(t, 0, nil, "m"), 0, "m")), time.Now()
		r.Resume(false)
		if err := r.Do(t.Context(), &instant{run: r}, new(shelf)); err != nil || time.Since(began) > time.Second {
			t.Errorf("Do = %v after %s", err, time.Since(began))
		}
	})
}

func TestSubOverlordGetsOneStageAtATimeAndEndsItsOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req := mapped(request(t, 0, nil, "a", "b"), "", hop("dc1", "", hop("r1", "a"), hop("r2", "b")))
		req.Stream = true
		s := newScript(t, inStages(req, 0, "a", "b"))
		s.hops["dc1"] = []attempt{nil, reports(group(call.OK, 1))}
		s.answer(time.Second, "a")
		s.play(t, "0s delegate dc1:/r1:a, 11s delegate dc1:/r2:b, 11s end")
	})
}

// noStages is a keeper that cannot store the state of a rollout.
type noStages struct{ shelf }

func (*noStages) KeepStage(context.Context, call.JobID, rollout.State) error {
	return errors.New("disk full")
}

func TestStageThatIsNotStoredDoesNotBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, inStages(request(t, 0, nil, "m"), 0, "m"))
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		err := s.run.Do(ctx, s, new(noStages))
		if snap := s.run.Watch(0); err == nil || len(s.events) > 0 || snap.Rolling.Stage != 0 || snap.Problem == "" {
			t.Errorf("Do = %v after %v, in stage %d, problem %q", err, s.events, snap.Rolling.Stage, snap.Problem)
		}
	})
}

func TestEmptyStageIsRefused(t *testing.T) {
	t.Parallel()
	if _, err := job.NewPlan(inStages(request(t, 0, nil, "m"), 0, "", "m")); call.CodeOf(err) != call.Invalid {
		t.Errorf("NewPlan = %v; want it refused", err)
	}
}
