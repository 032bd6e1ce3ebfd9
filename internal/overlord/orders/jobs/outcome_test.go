package jobs

import (
	"context"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/work/job"
)

// wantOutcome checks the outcome of the newest job in the list of a target.
func (g *rig) wantOutcome(what, machine, want string) {
	g.t.Helper()
	jobs, err := g.list("alice", &apipb.JobsRequest{Limit: 1, Search: &apipb.Search{Machine: machine}})
	if g.must(err); len(jobs) != 1 || jobs[0].Outcome != want {
		g.t.Errorf("%s: the list of %s is %v; want the outcome %q", what, machine, jobs, want)
	}
}

func TestListOfAMachineHasItsOwnOutcome(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		for code, want := range map[call.Code]string{
			call.OK: "ok", call.Failed: "failed", call.Timeout: "failed", call.NoSession: "unreachable",
			call.Cancelled: "skipped", call.NoAnswer: "unknown", call.SessionLost: "unknown", call.Unknown: "unknown",
		} {
			pair := ended("m[1,2]", code)
			pair.Count = 2
			g.stored(order{to: "m[1,2,3]"}, pair, ended("m3", call.OK))
			g.wantOutcome(code.String(), "M2", want)
			g.wantOutcome(code.String(), "m3", "ok")
			g.wantOutcome(code.String(), "m*", "")
		}

		g.stored(order{to: "m[1,2]"}, ended("m1", call.Failed))
		g.wantOutcome("open", "m1", "failed")
		g.wantOutcome("open", "m2", "pending")
		g.faults.Sweep(t, "jobs.(*Manager).readOutcome", func() error {
			_, err := g.list("alice", &apipb.JobsRequest{Limit: 1, Search: &apipb.Search{Machine: "m1"}})
			return err
		})
	})
}

func TestOutcomeFollowsLateResultsAndOutlastsOutputs(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		failed := ended("m3", call.Failed)
		failed.Output = []byte(`"secret"`)
		id := g.stored(order{to: "m[1,2,3]"}, ended("m1", call.NoAnswer), ended("m2", call.NoAnswer), failed).ID
		for machine, code := range map[string]call.Code{"m1": call.OK, "m2": call.Failed} {
			g.write(func(ctx context.Context, tx *store.Tx) error {
				return tx.AddLate(ctx, id, call.Result{Machine: machine, Code: code}, [32]byte{})
			})
		}
		_, err := g.Storage.DB.Redact(t.Context(), "operator/alice", g.row(id).Record)
		if g.must(err); !g.row(id).Dropped {
			t.Fatal("the outputs are still there")
		}
		g.wantOutcome("late", "m1", "ok")
		g.wantOutcome("late", "m2", "failed")
		g.wantOutcome("redacted", "m3", "failed")

		id = g.stored(order{to: "m[1,2]"}, ended("m1", call.OK)).ID
		g.must(g.Storage.CloseJob(t.Context(), id, job.End{Counts: call.Counts{Targeted: 2, Answered: 1, Failed: 1}}))
		g.wantOutcome("without its result", "m2", "unknown")
	})
}

func TestOutcomeFollowsARename(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rename := func(old, name string) {
			pass(time.Second)
			r := storage.Rename{Job: old, Old: old, New: name}
			g.must(g.Storage.AdvanceRename(t.Context(), r, storage.RenameDone))
			pass(time.Second)
		}
		g.stored(order{to: "m[1,2]"}, ended("m1", call.Failed), ended("m2", call.OK))
		rename("m1", "m3")
		g.wantOutcome("before the rename", "m3", "failed")

		g.stored(order{to: "m[1,3]"}, ended("m1", call.Failed), ended("m3", call.OK))
		g.wantOutcome("another machine has the old name", "m3", "ok")

		g.stored(order{to: "m[2,3]"}, ended("m2", call.Failed), ended("m3", call.OK))
		rename("m3", "m2")
		g.wantOutcome("both names were in use", "m2", "unknown")
	})
}
