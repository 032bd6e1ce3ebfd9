package jobs

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/sys/wallclock"
	"dominion/internal/wire/session"
)

func TestFaultOfTheStoreClosesNoOpenJob(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := g.stored(order{to: "m[1,2]", rules: "--batch 1"}, ended("m1", call.OK)).ID
		g.faults.Sweep(t, "LoadOpen", func() error { return g.LoadOpen(t.Context()) })
		if r := g.Table.job(id); r == nil || !g.row(id).Closed.IsZero() || r.Run.Pending("m1") {
			t.Error("the job is not loaded with its result")
		}
	})
}

// damaged stores an open job for m1 and m2 whose row is changed.
func (g *rig) damaged(change func(*store.Job)) call.JobID {
	g.t.Helper()
	row, err := store.NewJob(g.planOf(order{to: "m[1,2]"}))
	g.must(err)
	change(&row)
	g.write(func(ctx context.Context, tx *store.Tx) error { return tx.AddJob(ctx, row) })
	return row.ID
}

func TestDamagedJobIsClosedWithItsReason(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		args := g.damaged(func(j *store.Job) { j.Args = []byte("[]") })
		routes := g.damaged(func(j *store.Job) { j.Delegated = []byte{0xff} })
		results, unsent := g.stored(order{to: "m[1,2]"}, ended("[", call.NoAnswer)).ID, g.stored(order{to: "m[1,2]"}).ID
		g.write(func(ctx context.Context, tx *store.Tx) error { return tx.SetUnsent(ctx, unsent, "[") })

		g.faults.FailAll("closeUnreadable")
		g.boot()
		g.wantLogged("cannot close the job")
		g.faults.Mend()
		g.boot()
		for id, reason := range map[call.JobID]string{args: "arguments", routes: "routes", results: "[", unsent: "["} {
			if j := g.row(id); j.Closed.IsZero() || j.Counts.Unreachable != 2 || !strings.Contains(j.Reason, reason) {
				t.Errorf("a job has %+v, %q; want it closed with both lost, %q", j.Counts, j.Reason, reason)
			}
		}
		g.wantResult(args, "m2", call.SessionLost, "whether the call ran is not known")

		j := g.row(g.stored(order{to: "m[1,2]"}, ended("m1", call.OK)).ID)
		g.faults.Sweep(t, "closeUnreadable", func() error {
			return g.closeUnreadable(t.Context(), j, errors.New("damaged"))
		})
		if counts := g.row(j.ID).Counts; counts != (call.Counts{Targeted: 2, Answered: 1, Unreachable: 1}) {
			t.Errorf("a job with one result is closed with %+v", counts)
		}
	})
}

func TestRedactedJobIsWithdrawnAtTheNextStart(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := g.stored(order{to: "m1", in: time.Minute}).ID
		g.redact(id)
		g.faults.FailAll("withdrawRedacted")
		if g.boot(); !g.row(id).Closed.IsZero() {
			t.Error("the job is closed although its withdrawal is not stored")
		}
		g.faults.Mend()
		g.boot()
		if j := g.row(id); j.Closed.IsZero() || j.Cancelled.IsZero() || !strings.Contains(j.Reason, "audit redact") {
			t.Errorf("the job was closed at %s and cancelled at %s, because %q", j.Closed, j.Cancelled, j.Reason)
		}
	})
}

func TestClockThatMayBeAheadExpiresNoWaitingOrder(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		const jump = 2 * wallclock.Rest
		id := g.stored(order{to: "m1", wait: true, age: jump}).ID
		g.write(func(ctx context.Context, tx *store.Tx) error { return tx.SetUnsent(ctx, id, "m1") })
		g.Clock = wallclock.New(wallclock.Of(time.Now), wallclock.Mark{Seen: time.Now().Add(-jump)})
		g.boot()
		g.connect("m1").want("call")
	})
}

func (g *rig) hold() {
	g.t.Helper()
	g.Storage.Hold(g.t.Context(), "it is a backup")
	g.must(g.HoldOpen(g.t.Context()))
}

func TestRestoreCastsDoubtOnHeldAndUnknownOrders(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		ctx, unknown := t.Context(), call.NewJobID(time.Now().Add(-time.Minute))
		held, closed := g.stored(order{to: "m1"}).ID, g.stored(order{to: "m1"}, ended("m1", call.OK)).ID
		doubted := func(when string, want map[call.JobID]bool) {
			t.Helper()
			for id, want := range want {
				if got, err := g.IsDoubted(ctx, id); got != want || err != nil {
					t.Errorf("%s: IsDoubted(%s) = %t, %v; want %t", when, id, got, err, want)
				}
			}
		}
		doubted("without a restore", map[call.JobID]bool{unknown: false, held: false})
		g.hold()
		running := g.start(order{to: "m1", wait: true}).Run.Plan.ID
		doubted("on hold", map[call.JobID]bool{unknown: true, held: true, closed: false, running: false})
		if jobs, err := g.HeldJobs(ctx); err != nil || len(jobs) != 1 || jobs[0].Job != held.String() {
			t.Errorf("HeldJobs = %v, %v; want only %s", jobs, err, held)
		}
		g.must(g.Storage.EndHold(ctx, func(*store.Tx) error { return nil }))
		g.must(g.ResumeHeld(ctx))
		later := call.NewJobID(time.Now().Add(time.Second))
		doubted("after the hold", map[call.JobID]bool{unknown: true, held: false, later: false})
		if jobs, _ := g.HeldJobs(ctx); len(jobs) > 0 || g.Table.Count() != 2 {
			t.Errorf("%d jobs are still held, and %d run; want none and 2", len(jobs), g.Table.Count())
		}
	})
}

func TestOrderThatARestoreMayHaveMissedIsWithdrawnBeforeItsTime(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		held := g.stored(order{to: "m1", in: withdrawAhead + 5*time.Second}).ID
		closed := g.stored(order{to: "m1"}, ended("m1", call.OK)).ID
		unknown := call.NewJobID(time.Now().Add(-time.Minute))
		g.hold()
		m1, done := g.connect("m1"), g.connect("m3")
		done.says(session.MethodJob, finished("{}"))
		done.announce(unknown) // Its order no longer waits.
		done.want()
		g.faults.FailAll("withdrawStray")
		m1.announce(unknown, held, closed)
		m1.want()
		g.faults.Mend()
		pass(time.Second)
		m1.want("withdraw")
		pass(5 * time.Second)
		m1.want("withdraw")
		got := g.Withdrawn()
		if len(got) != 2 || got[0].Job != unknown.String() || got[1].Job != held.String() || got[0].Machines != "m1" {
			t.Errorf("Withdrawn = %v; want the unknown and the held order, from m1", got)
		}
		if !g.strays.TryAcquire(maxStrays) {
			t.Error("the machine's jobs are still being looked at")
		}
	})
}

func TestWithdrawnOrdersAreAuditedOnceAndTheirListIsBounded(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := call.NewJobID(time.Now().Add(-time.Minute))
		for _, from := range []string{"m2", "m1", "m2"} {
			g.NoteWithdrawn(id, from)
		}
		for range maxWithdrawn - 1 {
			g.withdrawn.Add(call.NewJobID(time.Now()), "m1")
		}
		g.NoteWithdrawn(call.NewJobID(time.Now()), "m1")
		g.NoteWithdrawn(id, "m3")
		got, records := g.Withdrawn(), g.audited("restore.withdrawn", id)
		if len(got) != maxWithdrawn || got[0].Machines != "m[1,2,3]" || records != 1 {
			t.Errorf("%d orders are listed, the oldest as %v with %d records", len(got), got[0], records)
		}
	})
}
