package jobs

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// late returns the late results of a job by machine.
func (g *rig) late(by string, id call.JobID) (map[string]*apipb.ResultGroup, error) {
	pass(0)
	got := make(map[string]*apipb.ResultGroup)
	req := &apipb.LateResultsRequest{Job: id.String()}
	return got, serve(g.as(by), g.LateResults, req, func(r *apipb.ResultGroup) error {
		got[r.Names] = r
		return nil
	})
}

func (g *rig) wantLate(id call.JobID, machines ...string) map[string]*apipb.ResultGroup {
	g.t.Helper()
	got, err := g.late("alice", id)
	if names := slices.Sorted(maps.Keys(got)); err != nil || !slices.Equal(names, machines) {
		g.t.Fatalf("%v have late results, %v; want %v", names, err, machines)
	}
	return got
}

func TestMachineThatWasGivenUpKeepsItsResultUntilItIsStored(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.boot()
		m1 := g.connect("m1")
		id := g.start(order{to: "m1", timeout: time.Second}).Run.Plan.ID
		pass(time.Second)
		g.wantResult(id, "m1", call.NoAnswer, "")
		m1.forget()
		m1.announce(id)
		if _, asks := m1.forget(); asks > 0 || m1.mayDiscard(id) {
			t.Errorf("a machine that is being polled is asked %d more times, or may discard its result", asks)
		}
		g.faults.FailAll("keepLate")
		m1.says(session.MethodJob, finished(`"late"`))
		if pass(5 * time.Second); !g.faults.Struck() || m1.mayDiscard(id) {
			t.Error("the machine is not polled, or may discard a result that is not stored")
		}
		g.wantLogged("cannot fetch a late result")
		g.faults.Mend()
		m1.announce(id)
		if got := g.wantLate(id, "m1")["m1"]; string(got.Output) != `"late"` || !m1.mayDiscard(id) {
			t.Errorf("the late result is %v; want its output, and the machine to be told", got)
		}

		req := &apipb.LateResultsRequest{Job: id.String()}
		err := serve(t.Context(), g.LateResults, req, func(*apipb.ResultGroup) error { return errWatcherGone })
		if !errors.Is(err, errWatcherGone) {
			t.Errorf("a reader that fails: %v", err)
		}
	})
}

func TestLateResultOverTheLimitLosesItsOutput(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := g.stored(order{to: "m1"}, ended("m1", call.NoAnswer)).ID
		g.must(g.keepLate(t.Context(), id, "m1", finished(longText(maxResult+1))))
		got := g.wantLate(id, "m1")["m1"]
		if len(got.Output) > 100 || len(got.Output)+int(got.Cut) != maxResult+1 {
			t.Errorf("%d bytes are kept and %d cut; want only a digest kept", len(got.Output), got.Cut)
		}
	})
}

func TestLateResultTellsTimeoutFromCancellation(t *testing.T) {
	const withdrawn, over = errtext.Withdrawn, "not done within 1s"
	for name, c := range map[string]struct {
		timeout        time.Duration
		cancel         bool
		code, wantCode call.Code
		detail, want   string
	}{
		"stopped by the overlord": {time.Second, false, call.Cancelled, call.Timeout, withdrawn, over},
		"stopped in a step":       {time.Second, false, call.Cancelled, call.Timeout, "in step 2: " + withdrawn, "in step 2: " + over},
		"stopped by the machine":  {time.Second, false, call.Timeout, call.Timeout, "", over},
		"cancelled":               {time.Second, true, call.Cancelled, call.Cancelled, withdrawn, withdrawn},
		"before the timeout":      {time.Hour, false, call.Cancelled, call.Cancelled, withdrawn, withdrawn},
		"without a timeout":       {0, false, call.Cancelled, call.Cancelled, withdrawn, withdrawn},
		"another reason":          {time.Second, false, call.Cancelled, call.Cancelled, "the agent stops", "the agent stops"},
		"a method's own words":    {time.Second, false, call.Failed, call.Failed, withdrawn, withdrawn},
	} {
		t.Run(name, func(t *testing.T) {
			onRig(t, func(t *testing.T, g *rig) {
				p := g.stored(order{to: "m1", timeout: c.timeout}, ended("m1", call.NoAnswer))
				if pass(2 * time.Second); c.cancel {
					_, err := g.cancelClosed(g.as("alice"), p.ID)
					g.must(err)
				}
				g.must(g.keepLate(t.Context(), p.ID, "m1", session.JobResult{Code: uint32(c.code), Detail: c.detail}))
				if got := g.wantLate(p.ID, "m1")["m1"]; call.Code(got.Code) != c.wantCode || got.Detail != c.want {
					t.Errorf("the late result is %v; want %s: %s", got, c.wantCode, c.want)
				}
			})
		})
	}
}

func TestSubOverlordIsHeardOnlyAboutItsMissingMachines(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rack, done := g.connect("rack1"), finished("{}")
		rack.says(session.MethodLate, session.LateResult{"m1": done, "m2": done, "m3": done, "m4": done})
		id := g.stored(order{to: "m1", behind: "m[2,3,4]"}, ended("m4", call.NoAnswer), ended("m3", call.OK),
			ended("m2", call.SessionLost), ended("m1", call.NoAnswer)).ID
		g.faults.FailOnce("keepLate", 0)
		g.wantLate(id)
		g.wantLogged("cannot fetch late results")
		g.wantLate(id, "m2", "m4")
		rack.want(session.MethodLate, session.MethodLate)
		g.wantLate(id, "m2", "m4")
		rack.want()
	})
}

func TestParentGetsTheWholeResultsOfItsOwnJobs(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		ask := func(id call.JobID, machines string) ([]string, error) {
			got, err := g.LateForParent(t.Context(), g.encode(session.LateArgs{Job: id.String(), Machines: machines}))
			return slices.Sorted(maps.Keys(got)), err
		}
		with := func(machine, output string, cut uint64) job.Group {
			res := ended(machine, call.OK)
			res.Output, res.Cut = []byte(output), cut
			return res
		}
		results := []job.Group{
			with("m1", "{}", 0), with("m2", "", 9), with("m3", "{", 0), ended("m4", call.NoAnswer),
			ended("m5", call.NoAnswer), with("m6", longText(maxResult), 0), with("m7", "{}", 0),
		}
		id := g.stored(order{to: "m[1,2,3,4,5,6,7]", fromParent: true}, results...).ID
		g.must(g.keepLate(t.Context(), id, "m5", finished("{}")))
		for machines, want := range map[string][]string{"m[1,2,3,4,5]": {"m1", "m5"}, "m[6,7]": {"m6"}, "m7": {"m7"}} {
			if got, err := ask(id, machines); err != nil || !slices.Equal(got, want) {
				t.Errorf("asked for %s, the parent gets %v, %v; want %v", machines, got, err, want)
			}
		}
		if got, err := ask(g.stored(order{to: "m1"}, results[0]).ID, "m1"); err != nil || len(got) > 0 {
			t.Errorf("of a local job the parent gets %v, %v", got, err)
		}
		_, err := g.LateForParent(t.Context(), []byte("{"))
		g.wantError("a bad request", err, call.Invalid, "arguments")
		small := g.stored(order{to: "m1", fromParent: true}, results[0]).ID
		g.faults.Sweep(t, "(*Reader).results", func() error { _, err := ask(small, "m1"); return err })
	})
}

func TestOrderedRestartIsExpected(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, m2 := g.connect("m1"), g.connect("m2")
		g.start(order{to: "m[1,2]", method: "reboot.now"})
		m1.reply(call.OK, "{}")
		m2.reply(call.Failed, "")
		for name, want := range map[string]bool{"m1": true, "m2": false} {
			if st, _ := g.Fleet.State(name); st.Restart.IsZero() == want {
				t.Errorf("%s is expected to restart at %s", name, st.Restart)
			}
		}
	})
}
