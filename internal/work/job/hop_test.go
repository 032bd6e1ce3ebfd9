package job_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/work/job"
)

// mapped adds a map to an order: the machines of this overlord, and its sub-overlords.
func mapped(req job.Request, own string, below ...*fleetpb.Branch) job.Request {
	req.Reach = &fleetpb.Branch{Name: "top", Machines: own, Below: below}
	return req
}

func hop(name, machines string, below ...*fleetpb.Branch) *fleetpb.Branch {
	return &fleetpb.Branch{Name: name, Machines: machines, Below: below}
}

func group(code call.Code, at ...int32) job.HopResults { return job.HopResults{At: at, Code: code} }

func TestSubOverlordIsGivenUpAtTheRightTimeAndForTheRightReason(t *testing.T) {
	const second = time.Second
	for _, tt := range []struct {
		name    string
		timeout time.Duration
		dc1     []attempt
		script  func(s *script)
		events  string
		code    call.Code
		detail  string
	}{
		{
			name: "it fails in an unknown way", dc1: []attempt{fails(errors.New("odd"))},
			events: "0s delegate dc1:a, 0s end", code: call.Internal, detail: "dc1: odd",
		},
		{
			name: "it is back at once, and silent", timeout: 5 * second, dc1: []attempt{fails(errFell)},
			events: "0s delegate dc1:a, 1s delegate dc1:a, 5s end", code: call.NoAnswer, detail: "within 5s",
		},
		{
			name: "it refuses once, and is silent", timeout: time.Minute, dc1: []attempt{fails(job.ErrHeld)},
			events: "0s delegate dc1:a, 5s delegate dc1:a, 1m0s end", code: call.NoAnswer, detail: "within 1m0s",
		},
		{
			name: "it falls until a short timeout", timeout: second / 2, dc1: []attempt{fails(errFell), fails(errFell)},
			events: "0s delegate dc1:a, 500ms delegate dc1:a, 500ms end", code: call.SessionLost,
		},
		{
			name: "it ignores the cancellation", script: func(s *script) { s.cancelAfter(second) },
			events: "0s delegate dc1:a, 7s end", code: call.NoAnswer, detail: "did not confirm",
		},
		{
			name: "it is silent", timeout: 2 * second,
			events: "0s delegate dc1:a, 2s end", code: call.NoAnswer, detail: "behind dc1",
		},
		{
			name: "it says that a call is being stopped", timeout: 2 * second,
			script: func(s *script) { s.run.Ending("dc1") },
			events: "0s delegate dc1:a, 10s end", code: call.NoAnswer, detail: "behind dc1",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t, mapped(request(t, tt.timeout, nil, "a"), "", hop("dc1", "a")))
				if s.hops["dc1"] = tt.dc1; tt.script != nil {
					tt.script(s)
				}
				wantCode(t, s.play(t, tt.events), tt.code, tt.detail, "a")
			})
		})
	}
}

func TestStoppingOverlordLeavesDelegatedCallsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, mapped(request(t, 0, nil, "a", "b"), "", hop("dc1", "a,b")))
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		if err := s.run.Do(ctx, s, s.shelf); err == nil || !slices.Equal(s.run.Waiting(1), []string{"a"}) {
			t.Errorf("Do = %v, and the first waiting machine is %q", err, s.run.Waiting(1))
		}
		if !s.run.Busy(func(peer string) bool { return peer == "dc1" }) {
			t.Error("a connected sub-overlord with the order is not waited for")
		}
	})
}

func TestResumedJobSendsSubOverlordsOnlyWhatIsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req := waiting(t, 0, "a", "b", "c", "d")
		s := newScript(t, mapped(req, "", hop("dc1", "a"), hop("dc2", "b,c"), hop("dc3", "d")))
		s.restore(call.OK, "", "a")
		// The sub-overlord has begun the order for this machine too, and knows its job by the whole list.
		s.restore(call.NoSession, "b is off", "b")
		s.run.Unsent([]string{"dc3"})
		s.run.Resume(true)
		s.hops["dc2"], s.hops["dc3"] = []attempt{reports(group(call.Cancelled, 2))}, []attempt{fails(errAway)}
		s.up["dc3"] = time.Hour
		wantCode(t, s.play(t, "0s delegate dc2:b,c, 0s delegate dc3:d, 0s end"), call.Cancelled, "was sent", "d")
	})
}

func TestDirectRouteIsTriedAgainAfterItsSubOverlord(t *testing.T) {
	const mayHaveRun, tried = "may have run through a route that failed", "0s delegate dc1:m, 0s send m, 0s send m, "
	denied := call.Errorf(call.Denied, "revoked")
	for _, tt := range []struct {
		name   string
		wait   bool
		then   func(s *script)
		events string
		code   call.Code
		detail string
	}{
		{"it is back", false, func(s *script) {
			s.sends["m"] = s.sends["m"][:1]
			s.answer(time.Second, "m")
		}, tried + "1s end", call.OK, ""},
		{"it is still away", false, func(*script) {}, tried + "0s end", call.SessionLost, mayHaveRun},
		{"it is cancelled", true, func(s *script) {
			s.cancelAfter(time.Second)
		}, tried + "1s end", call.SessionLost, mayHaveRun},
		{"it is refused", true, func(s *script) {
			time.AfterFunc(time.Second, func() { s.run.Refuse("m", denied) })
		}, tried + "1s end", call.SessionLost, mayHaveRun},
		{"both are away", false, func(s *script) {
			s.up["dc1"] = time.Hour
		}, "0s send m, 0s end", call.NoSession, "it is off"},
		{"it was never sent before a restart", true, func(s *script) {
			s.run.Unsent([]string{"m", "dc1"})
			s.run.Resume(true)
		}, "0s end", call.Cancelled, "before it was sent"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				req := mapped(request(t, 0, nil, "m"), "m", hop("dc1", "m"))
				req.Wait = tt.wait
				s := newScript(t, req)
				s.sends["m"], s.hops["dc1"] = []error{errAway, errAway}, []attempt{fails(errFell)}
				tt.then(s)
				wantCode(t, s.play(t, tt.events), tt.code, tt.detail, "m")
			})
		})
	}
}

func TestMachineWithTwoSubOverlordsGetsOneResult(t *testing.T) {
	missed := reports(group(call.NoSession, 0))
	for _, tt := range []struct {
		name     string
		dc1, dc2 []attempt
		script   func(s *script)
		events   string
		code     call.Code
	}{
		{
			name: "neither reaches it", dc1: []attempt{missed, missed}, dc2: []attempt{missed},
			events: "0s delegate dc1:m, 0s delegate dc1:m, 0s delegate dc2:m, 0s end", code: call.NoSession,
		},
		{
			name: "the first one falls and is back", dc1: []attempt{fails(errFell)},
			script: func(s *script) { s.answer(5*time.Second, "m") },
			events: "0s delegate dc1:m, 0s delegate dc2:m, 5s end", code: call.OK,
		},
		{
			name: "the first one has its result after all", dc1: []attempt{func(take func(job.HopResults)) error {
				take(group(call.NoSession, 0))
				time.Sleep(time.Second)
				take(group(call.Failed, 0))
				return nil
			}},
			events: "0s delegate dc1:m, 0s delegate dc2:m, 1s end", code: call.Failed,
		},
		{
			name: "it is cancelled before it is moved", dc1: []attempt{fails(errFell)},
			script: func(s *script) {
				s.up["dc1"], s.up["dc2"] = time.Hour, time.Second
				s.cancelAfter(2 * time.Second)
			},
			events: "0s delegate dc1:m, 7s end", code: call.SessionLost,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t, mapped(request(t, 0, nil, "m"), "", hop("dc1", "m"), hop("dc2", "m")))
				if s.hops["dc1"], s.hops["dc2"] = tt.dc1, tt.dc2; tt.script != nil {
					tt.script(s)
				}
				wantCode(t, s.play(t, tt.events), tt.code, "", "m")
			})
		})
	}
}

func TestNoMachineGetsTheTimeOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req := request(t, 0, nil, "a", "b", "c", "d", "e", "f", "own")
		s := newScript(t, mapped(req, "own", hop("dc1", "a,b,c,d,e,f"), hop("dc2", "e")))
		s.hops["dc1"] = []attempt{reports(
			job.HopResults{At: []int32{0}, Code: call.Cancelled, Took: []uint64{1}},
			job.HopResults{At: []int32{0, 1}, Took: []uint64{9, 2}},
			job.HopResults{At: []int32{2, 3}, Code: call.Failed, Took: []uint64{9}},
			job.HopResults{At: []int32{4, 5}, Code: call.NoSession, Took: []uint64{9, 9}},
		)}
		s.answer(time.Second, "e", "own")
		got := s.play(t, "0s delegate dc1:a,b,c,d,e,f, 0s delegate dc2:e, 0s send own, 1s end")
		for m, want := range map[string]time.Duration{"a": 1, "b": 2, "c": 0, "f": 0} {
			if took := got[m].Took[0]; took != want*time.Microsecond {
				t.Errorf("%s took %s; want %d µs", m, took, want)
			}
		}
		if got["a"].Status != call.DidFail {
			t.Errorf("a call that was cancelled while it ran counts as %v", got["a"].Status)
		}
		if !slices.Equal(s.stored, []string{"own"}) {
			t.Errorf("%q are told that their results are stored; want only this overlord's machine", s.stored)
		}
	})
}

func TestForeignAnswersFillNeitherTheLogNorTheReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := newRunWith(t, request(t, 0, nil, "m"), slog.New(slog.NewTextHandler(&log, nil)))
		for i := range 10 {
			for _, machine := range []string{"X1", "x2", "../no name"} {
				r.Routes.NoteForeign(fmt.Sprint("dc", i), machine)
			}
		}
		s := new(shelf)
		if err := r.Do(t.Context(), &instant{run: r}, s); err != nil {
			t.Fatal(err)
		}
		n := strings.Count(log.String(), "\n")
		if n != 10 || !strings.HasSuffix(s.reason, "x[1,2]; 2 more sub-overlords did the same") {
			t.Errorf("%d lines are logged, and the reason is %q", n, s.reason)
		}
	})
}
