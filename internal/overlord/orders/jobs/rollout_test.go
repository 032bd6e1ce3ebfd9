package jobs

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/work/job"
	"dominion/rollout"
	"dominion/target"
)

func TestRolloutNeedsAnOrderAndRulesThatFit(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		req, many, bad := g.request(order{to: "m[1,2]"}), g.request(order{to: "m1"}), g.request(order{to: "m1"})
		many.Names, bad.Names = "m[0-10000]", "["
		_, errGlob := target.Glob("[")
		for text, req := range map[string]*apipb.RollOutRequest{
			"contains no order":  {Rules: "--batch 1"},
			"rollout option":     {Call: req, Rules: "--colour red"},
			"this fact or group": {Call: req, Rules: "--order-by facts.rack"},
			"names: ":            {Call: bad, Rules: "--batch 1"},
			errGlob.Error():      {Call: req, Rules: "--order-by group=["},
			"stages":             {Call: many, Rules: "--batch 1"},
		} {
			g.wantError("RollOut", serve(g.as("alice"), g.RollOut, req, new(watcher).Send), call.Invalid, text)
		}
		var w watcher
		g.must(serve(g.as("alice"), g.RollOut, &apipb.RollOutRequest{Call: req, Rules: "--batch 1"}, w.Send))
		jobs, err := g.list("alice", &apipb.JobsRequest{})
		if g.must(err); len(jobs) != 1 || jobs[0].Counts.Unreachable != 1 || jobs[0].Counts.Skipped != 1 {
			t.Errorf("the jobs are %v; want one that stopped after its first stage", jobs)
		}
	})
}

func TestStagesFollowAFactOrTheFirstMatchingGroup(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		coretest.AddMachine(t, g.Core, "m1", `{"site":{"rack":" row  7 "},"cpus":4,"virtual":true}`)
		coretest.AddMachine(t, g.Core, "m2", `{"site":"here","cpus":[4]}`)
		coretest.AddMachine(t, g.Core, "m3", `{"site":{"rack":"other"}}`)
		coretest.SetGroup(t, g.Core, "db", "m1", "m3")
		coretest.SetGroup(t, g.Core, "web", "m1", "m2")
		names := []string{"m1", "m2"}
		for by, want := range map[string]map[string]string{
			"":                nil,
			"facts.site.rack": {"m1": "row 7"},
			"facts.cpus":      {"m1": "4"},
			"facts.virtual":   {"m1": "true"},
			"group":           {"m1": "db", "m2": "web"},
			"group=w*":        {"m1": "web", "m2": "web"},
		} {
			if got, err := g.keysOf(t.Context(), by, names); err != nil || !maps.Equal(got, want) {
				t.Errorf("keysOf(%q) = %v, %v; want %v", by, got, err, want)
			}
		}
		g.faults.Sweep(t, "keysOf", func() error { _, err := g.keysOf(t.Context(), "facts.cpus", names); return err })
	})
}

func (g *rig) steer(by string, id call.JobID, pause bool, stage uint64) error {
	_, err := g.Steer(g.as(by), &apipb.SteerRequest{Job: id.String(), Pause: pause, Stage: stage})
	pass(time.Second)
	return err
}

func TestRolloutIsPausedAndResumedOnlyWhenThatMakesSense(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		const pause, resume = true, false
		g.boot()
		m1, m2 := g.connect("m1"), g.connect("m2")
		_, err := g.Steer(g.as("alice"), &apipb.SteerRequest{Job: "?"})
		g.wantError("a bad id", err, call.Invalid, "")
		g.wantError("no job", g.steer("alice", call.NewJobID(time.Now()), pause, 0), call.NotFound, "is running")
		plain := g.start(order{to: "m3", wait: true}).Run.Plan.ID
		g.wantError("a plain job", g.steer("alice", plain, pause, 0), call.Invalid, "has no stages")

		id := g.start(order{to: "m[1,2]", rules: "--batch 1"}).Run.Plan.ID
		g.wantError("a pause by a stranger", g.steer("bob", id, pause, 0), call.Denied, "job.pause")
		g.wantError("a resume by a stranger", g.steer("bob", id, resume, 0), call.Denied, "job.resume")
		g.wantError("a resume while it runs", g.steer("alice", id, resume, 0), call.Conflict, "is not waiting")
		g.faults.FailAll("SteerRollout")
		g.wantError("a pause without a store", g.steer("alice", id, pause, 0), call.Unavailable, "not stored yet")
		m1.reply(call.OK, "{}")
		pass(time.Second)
		g.wantError("a resume without a store", g.steer("alice", id, resume, 0), call.Unavailable, "until earlier")
		g.faults.Mend()
		pass(time.Second)
		if row, err := g.Storage.DB.Rollout(t.Context(), id); err != nil || row.PausedBy != "alice" {
			t.Errorf("the store has a pause by %q, %v; want alice's", row.PausedBy, err)
		}
		g.faults.FailAll("SteerRollout")
		g.wantError("a resume that fails", g.steer("alice", id, resume, 0), call.Unavailable, faulttest.Text)
		g.faults.Mend()
		g.wantError("a second pause", g.steer("root", id, pause, 0), call.Conflict, "already paused by alice")
		g.wantError("another stage", g.steer("alice", id, resume, 3), call.Conflict, "before stage 2, not 3")
		m2.want()
		g.must(g.steer("alice", id, resume, 2))
		m2.want("call")
		g.wantError("a pause in the last stage", g.steer("alice", id, pause, 0), call.Conflict, "the last stage")
	})
}

func TestRolloutThatIsNotLoadedCanOnlyBePaused(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := g.stored(order{to: "m[1,2]", rules: "--batch 1"}).ID
		g.must(g.steer("alice", id, true, 0))
		g.wantError("a resume", g.steer("alice", id, false, 0), call.NotFound, "is open, but")
		if now := g.show(id).Rollout.Now; now.PausedBy != "alice" {
			t.Errorf("the rollout is at %v; want it paused", now)
		}
	})
}

func TestJobThatCannotBeReadIsNotTakenForClosed(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := g.stored(order{to: "m[1,2]", rules: "--batch 1"}).ID
		pause := &unstoredstops.Note{Kind: unstoredstops.JobPause, Object: id.String()}

		g.faults.FailAll("findToStop")
		g.wantError("a pause", g.steer("alice", id, true, 0), call.Unavailable, faulttest.Text)
		g.wantNoCancel("alice", id, call.Unavailable, faulttest.Text)
		g.wantError("a pause from before the restart", g.RedoStop(g.as("alice"), pause), call.Unavailable, faulttest.Text)

		g.faults.Mend()
		g.wantError("a pause of an unknown job", g.steer("alice", call.JobID{1}, true, 0), call.NotFound, "no job")
		g.must(g.RedoStop(g.as("alice"), pause))
		if now := g.show(id).Rollout.Now; now.PausedBy != "alice" {
			t.Errorf("the rollout is at %v; want it paused", now)
		}
	})
}

func TestRolloutIsShownFromItsStoredResults(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		refused := ended("m1", call.Denied)
		refused.Cause = job.Refused(whyDenied).Cause
		stored := func(begun int, results ...job.Group) call.JobID {
			id := g.stored(order{to: "m[1,2,3]", rules: "--canary 1 --confirm"}, results...).ID
			g.write(func(ctx context.Context, tx *store.Tx) error {
				return tx.SetStage(ctx, id, begun, time.Now(), time.Time{})
			})
			return id
		}
		skipped := []job.Group{ended("m1", call.OK), ended("m2", call.Cancelled), ended("m3", call.Cancelled)}
		for name, tt := range map[string]struct {
			id       call.JobID
			step     rollout.Step
			failures uint64
		}{
			"running":   {stored(1), rollout.Await, 0},
			"answered":  {stored(1, ended("m1", call.OK)), rollout.Ask, 0},
			"failed":    {stored(1, ended("m1", call.Failed)), rollout.Stopped, 1},
			"refused":   {stored(1, refused), rollout.Ask, 0},
			"cancelled": {stored(1, skipped...), rollout.Done, 0},
		} {
			got := g.show(tt.id).Rollout
			now := got.GetNow()
			if rollout.Step(now.GetStep()) != tt.step || now.Failures != tt.failures || now.Next != 2 {
				t.Errorf("%s: %v; want the step %s and %d failures, before 2 machines", name, got, tt.step, tt.failures)
			}
		}
		req := &apipb.JobsRequest{Job: stored(1, skipped...).String()}
		g.faults.Sweep(t, "jobs.(*Manager).Jobs", func() error { _, err := g.list("alice", req); return err })
		_, err := g.list("alice", &apipb.JobsRequest{Job: stored(1, ended("[", call.OK)).String()})
		if err == nil || !strings.Contains(err.Error(), "[") {
			t.Errorf("a rollout with a damaged result: %v", err)
		}
	})
}
