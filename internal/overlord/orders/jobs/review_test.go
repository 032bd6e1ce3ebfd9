package jobs

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
)

const (
	noRight      = `the policy no longer lets operator "alice" call test.ping on this machine`
	neverStarted = "; it never started"
)

// restrict takes alice's rights on all other machines away, and has the open jobs reviewed.
func (g *rig) restrict(machines string) {
	g.t.Helper()
	g.allow(machines)
	g.Review()
	pass(0)
}

func (g *rig) storedStops() []string {
	g.t.Helper()
	rows, err := metatest.Below(g.t.Context(), g.Storage.DB, "stops/")
	g.must(err)
	return rows
}

// wantNotices fails unless status has one notice for each text, which contains it.
func (g *rig) wantNotices(texts ...string) {
	g.t.Helper()
	pass(0)
	got := g.Notices()
	if len(got) != len(texts) {
		g.t.Fatalf("the notices are %v; want %q", got, texts)
	}
	for i, n := range got {
		if !strings.Contains(n.Text, texts[i]) {
			g.t.Errorf("a notice says %q; want %q", n.Text, texts[i])
		}
	}
}

func TestLostRightEndsTheCallsThatHaveNotStarted(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		queued, running := g.connect("m1"), g.connect("m2")
		dropped := session.JobResult{State: session.JobFinished, Code: uint32(call.Denied), Detail: "dropped"}
		queued.says(session.MethodJob, dropped)
		ofRoot := g.start(order{to: "m[1,2,3]", wait: true, by: "root"})
		id := g.start(order{to: "m[1,2,3]", wait: true}).Run.Plan.ID
		g.restrict("other")
		for _, p := range []*peer{queued, running} {
			p.want("call", "call", "refuse: "+noRight+neverStarted)
		}
		g.wantUnconfirmed(id, "")
		running.reply(call.OK, "{}")
		g.wantResult(id, "m1", call.Denied, "dropped")
		g.wantResult(id, "m2", call.OK, "")
		g.wantResult(id, "m3", call.Denied, noRight+neverStarted)
		g.wantPending(ofRoot, "m[1,2,3]")
	})
}

func TestRightIsCheckedAgainBeforeAWaitingCallIsSent(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := g.start(order{to: "m1", wait: true}).Run.Plan.ID
		g.allow("other")
		g.connect("m1").want()
		g.wantResult(id, "m1", call.Denied, noRight+neverStarted)
	})
}

func TestLostRightEndsATerminal(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1 := g.connect("m1")
		g.start(order{to: "m1", method: stream.MethodTerminal})
		g.restrict("other")
		reason := strings.Replace(noRight, "test.ping", stream.MethodTerminal, 1)
		m1.want("call", "refuse: "+reason)
	})
}

func TestStopIsRepeatedUntilTheMachineConfirms(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, m2, refusal := g.connect("m1"), g.connect("m2"), "refuse: "+noRight+neverStarted
		id := g.start(order{to: "m[1,2]"}).Run.Plan.ID
		m1.says(session.MethodJob, call.Errorf(call.Unavailable, "later"))
		m2.says(session.MethodJob, call.Errorf(call.Unavailable, "later"))
		g.restrict("other")
		g.wantNotices("m[1,2] may still run the stopped job " + id.String() +
			" (test.ping of alice); reconnect or shut down the affected machines before it starts")
		m2.reply(call.OK, "{}")
		pass(time.Second)
		g.wantUnconfirmed(id, "m1")
		m1.says(session.MethodJob, session.JobResult{State: session.JobRunning})
		for range 2 {
			g.must(g.Retell(t.Context()))
			g.wantUnconfirmed(id, "")
		}
		m1.want("call", refusal, refusal)
		m2.want("call", refusal)
	})
}

func TestRefusedCallThatNeverArrivedIsEnded(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		r := g.start(order{to: "m1", wait: true})
		g.stops.add(r.newStop(), recheck.Refusal{Machines: []string{"m1"}, Why: whyDenied},
			map[string]string{"m1": "m1"})
		g.must(g.Retell(t.Context()))
		g.wantResult(r.Run.Plan.ID, "m1", call.Denied, whyDenied.Detail+neverStarted)
	})
}

func TestSubOverlordStopsOnlyTheRefusedMachines(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rack := g.connect("rack1")
		r := g.start(order{behind: "m[1,2]"})
		rack.says(session.MethodStop, session.StopResult{}) // It does not know the order yet.
		g.restrict("m2")
		rack.want("order", "stop m1")
		g.wantUnconfirmed(r.Run.Plan.ID, "m1")
		rack.says(session.MethodStop, session.StopResult{Known: "m[1,2]"})
		g.must(g.Retell(t.Context()))
		g.wantUnconfirmed(r.Run.Plan.ID, "")
		g.wantPending(r, "m[1,2]")
	})
}

func TestOrderNamesTheMachinesThatWereRefusedWhileItWaited(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := g.start(order{behind: "m[1,2]", wait: true}).Run.Plan.ID
		g.restrict("m2")
		g.wantResult(id, "m1", call.Denied, neverStarted)
		rack := g.connect("rack1")
		rack.want("order")
		if refused := look(rack, &rack.order).Refused; len(refused) != 1 || refused[0].Machines != "m1" {
			t.Errorf("the order refuses %v; want m1", refused)
		}
	})
}

func TestRefusalEndsACallThatIsHeldBackFromItsSubOverlord(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		rack := g.connect("rack1")
		r := g.start(order{behind: "m[1,2]", wait: true, stream: true, in: time.Minute})
		g.restrict("m2")
		g.wantResult(r.Run.Plan.ID, "m1", call.Denied, neverStarted)
		g.wantPending(r, "m2")
		rack.want()
	})
}

func TestCallsOfPeersThatLeftTheFleetEnd(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.connect("m1")
		r := g.start(order{to: "m[1,2,3]", wait: true})
		g.Fleet.Forget("m1")
		g.Fleet.Forget("m2")
		g.Review()
		g.wantResult(r.Run.Plan.ID, "m1", call.SessionLost, "was revoked after the call may have reached it")
		g.wantResult(r.Run.Plan.ID, "m2", call.Revoked, neverStarted)
		g.wantPending(r, "m3")

		coretest.PutCert(t, g.Core, "minion/gone", "01", 0, time.Second, "stolen")
		id := g.start(order{to: "gone,unknown", age: time.Minute}).Run.Plan.ID
		g.wantResult(id, "gone", call.Revoked, "the machine was revoked")
		g.wantResult(id, "unknown", call.NoSession, "")
	})
}

func TestRevokedPeerIsToldToStopAndGetsNoNewCall(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, rack := g.connect("m1"), g.connect("rack1")
		g.start(order{to: "m1", behind: "m2"})
		m1.says(session.MethodJob, nil)
		g.revoke(m1.near.PeerCert())
		g.Background.Go(func() { g.Dismiss([]*session.Session{m1.near, rack.near}) })
		m1.want("call", "refuse: the machine was revoked"+neverStarted)
		rack.want("order", "stop m2")
		g.wantResult(g.start(order{to: "m1"}).Run.Plan.ID, "m1", call.NoSession, "its certificate was revoked")
		if pass(dismissTime); g.dismissing.Load() != 0 {
			t.Error("a silent peer holds its revocation up")
		}
		for id, want := range map[pki.Identity]int{m1.near.Peer(): 1, {Role: pki.Operator, Name: "m1"}: 0} {
			if got := g.UnreachedOf(t.Context(), id); len(got) != want {
				t.Errorf("UnreachedOf(%s) = %v; want %d jobs", id, got, want)
			}
		}
		got := g.UnreachedOf(t.Context(), pki.Identity{Role: pki.Operator, Name: "alice"})
		if len(got) != 1 || got[0].Machines != "m[1,2]" {
			t.Errorf("UnreachedOf(alice) = %v; want her job on both machines", got)
		}
	})
}

func TestReplacedMachineLosesOnlyItsTimedOrders(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, m2 := g.connect("m1"), g.connect("m2")
		timed, plain := g.start(order{to: "m[1,2,3]", wait: true, in: time.Minute}), g.start(order{to: "m[1,2]"})
		id := timed.Run.Plan.ID
		g.StopReplaced(pki.Identity{Role: pki.Operator, Name: "m1"})
		g.StopReplaced(pki.Identity{Role: pki.Minion, Name: "m3"}) // It never had the order, so its successor gets it.
		g.wantPending(timed, "m[1,2,3]")

		m1.leave()
		g.StopReplaced(m1.near.Peer())
		g.wantResult(id, "m1", call.SessionLost, "the machine was replaced")
		g.wantPending(plain, "m[1,2]")
		g.connect("m1").want()
		starts := timed.Run.Plan.Order.NotBefore.UTC().Format("2006-01-02 15:04 UTC")
		g.wantNotices("the machine that was replaced still has the order; reconnect it or shut it down before " +
			starts)

		g.revoke(m2.near.PeerCert())
		g.StopReplaced(m2.near.Peer())
		refusal := "refuse: the machine was revoked" + neverStarted
		m2.want("call", "call", refusal, refusal)
		g.wantUnconfirmed(id, "m1")
	})
}

func TestCopyOfAMachineDoesNotRunItsTimedOrder(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		timed, done := order{to: "m1", wait: true, in: time.Minute}, ended("m1", call.OK)
		answered, plain := g.stored(timed, done).ID, g.stored(order{to: "m1"}, done).ID
		expired := g.stored(order{to: "m1", in: time.Minute, age: 2 * time.Hour}, done).ID
		g.boot()
		cert := g.certify(g.Keys.Issuing.Load(), pki.Minion, "m1")
		twin, m1 := g.connectAs("m1", cert), g.connectAs("m1", cert)
		refusal := "refuse: " + errCloned.Detail + neverStarted
		m1.announce(answered, plain, expired)
		m1.want(refusal)

		g.start(timed)
		g.start(order{to: "m1"})
		g.StopClones("m1")
		twin.want(refusal)
	})
}

func TestMachineThatHoldsAClosedJobIsToldOfALostRight(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.boot()
		m1, id := g.connect("m1"), g.stored(order{to: "m1"}, ended("m1", call.NoAnswer)).ID
		m1.announce(id)
		m1.want()
		g.allow("other")
		g.reviewClosed(store.Job{ID: id, Operator: "alice"}, "m1") // Without its order a job cannot be judged.
		m1.announce(id)
		m1.want("refuse: " + noRight + neverStarted)
		if g.must(g.Retell(t.Context())); g.stops.reasonFor(id, "m1") != nil {
			t.Error("the stop is remembered although the machine has confirmed it")
		}
	})
}

func TestRefusalsOfTheParentAreAppliedAndStored(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		r := g.start(order{to: "m[1,2,3],rack1", wait: true, fromParent: true})
		local := g.start(order{to: "m1", wait: true})
		p := *r.Run.Plan
		p.Refused = []*fleetpb.Refusal{
			{Machines: "m1", Code: uint32(call.Revoked), Detail: "the key is lost"},
			{Machines: "m2", Code: uint32(call.OK), Detail: "a success"},
			{Machines: "m3", Code: uint32(call.Cancelled)},
			{Machines: "m3,[", Code: uint32(call.Denied)},
		}
		if r.Inherit(p.Refused); len(g.storedStops()) != 1 {
			t.Error("the refusals are not stored")
		}
		g.wantResult(p.ID, "m1", call.Revoked, "the key is lost")
		g.wantResult(p.ID, "m2", call.Denied, "a success")
		g.wantPending(r, "m3,rack1")
		if left := NotRefused(&p); !slices.Equal(left, []string{"m3", "rack1"}) {
			t.Errorf("NotRefused = %v; want m3 and rack1", left)
		}
		if !IsFromParent(r, store.Job{}) || IsFromParent(local, store.Job{}) {
			t.Error("IsFromParent does not tell the parent's job from a local one")
		}
		g.StopInherited()
		g.wantResult(p.ID, "m3", call.Revoked, "sub-overlord")
		g.wantPending(local, "m1")
	})
}

func TestNewRefusalOfTheParentIsAuditedOnce(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := g.start(order{to: "m[1,2]", wait: true, fromParent: true}).Run.Plan.ID
		for i, machine := range []string{"m1", "m2"} { // The second refusal closes the job, and its stop is dropped.
			for range 2 { // The parent repeats itself.
				_, err := g.stopFromParent(id, call.Denied, machine)
				g.must(err)
			}
			if n := g.audited("parent.refusal", id); n != i+1 {
				t.Errorf("after the refusal of %s, %d are audited; want %d", machine, n, i+1)
			}
		}

		cancelled := g.start(order{to: "m1", wait: true, fromParent: true}).Run.Plan.ID
		_, err := g.stopFromParent(cancelled, call.Cancelled, "m1")
		if g.must(err); g.audited("parent.refusal", cancelled) != 0 {
			t.Error("a cancellation is also audited as a refusal")
		}
	})
}

func TestRefusalOutlastsItsGroundAndARestart(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		p := g.stored(order{to: "m[1,2]", wait: true})
		g.write(func(ctx context.Context, tx *store.Tx) error {
			st := &stop{stopHead: stopHead{Job: p.ID.String()}, why: map[string]stopReason{"m1": {Error: *whyDenied}}}
			return errors.Join(tx.SetUnsent(ctx, p.ID, "m[1,2]"), metaStops.At(st.Job).Set(ctx, tx, *st.encode()))
		})
		g.faults.Sweep(t, "LoadStops", func() error { return g.LoadStops(t.Context()) })
		g.boot()
		g.wantResult(p.ID, "m1", call.Denied, whyDenied.Detail)
		g.wantPending(g.Table.job(p.ID), "m2")
	})
}

func TestDamagedStopIsLeftOut(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		for _, row := range []string{"{", `{"refused":[{"machines":"["}]}`, `{"open":{"":"["}}`} {
			g.write(func(ctx context.Context, tx *store.Tx) error { return metatest.Set(ctx, tx, "stops/x", row) })
			if err := g.LoadStops(t.Context()); err != nil || len(g.stops.byJob) > 0 || !g.logged("ignoring the "+
				"stored") {
				t.Errorf("the row %s: %v, and %d stops; want it logged and left out", row, err, len(g.stops.byJob))
			}
		}
	})
}

func TestStopIsSavedAgainAfterAFault(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.faults.FailAll("StoreStop")
		g.must(g.Retell(t.Context())) // It runs every few seconds, so it writes only changes.
		id, head := newStop()
		g.stops.add(head, recheck.Refusal{Machines: []string{"m1"}, Why: whyDenied},
			map[string]string{"m1": "m1"})
		g.Review()
		g.wantLogged("cannot store the stop requests")
		g.awaitStops(t.Context(), 0, func(*stop, string) bool { return true })
		g.wantLogged("cannot store the stop requests")
		g.faults.Mend()
		pass(time.Second)
		g.must(g.Retell(t.Context()))
		if rows := g.storedStops(); len(rows) != 1 || !strings.Contains(rows[0], `"open":{"":"m1"}`) {
			t.Errorf("the store has %q; want one stop, with m1 as a direct machine", rows)
		}
		g.stops.confirm(id, "m1")
		g.stops.markClosed(id)
		if g.must(g.Retell(t.Context())); len(g.storedStops()) > 0 {
			t.Error("a stop that is over stays in the store")
		}
	})
}

func TestStatusCountsTheStoppedJobsThatItDoesNotName(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		for i := range maxNotices + 3 {
			_, head := newStop()
			if i == 0 {
				head.Until = time.Now().Add(-time.Second) // No machine can start this order any more.
			}
			g.stops.add(head, recheck.Refusal{Machines: []string{"m1"}, Why: whyDenied},
				map[string]string{"m1": "m1"})
		}
		g.wantNotices(append(slices.Repeat([]string{"m1 may still run"}, maxNotices), "2 more stopped jobs")...)
	})
}

func TestParentThatGivesUpEndsTheCallsThatHaveNotStarted(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		r := g.start(order{to: "m1", wait: true, fromParent: true})
		r.RefuseUnstarted("top")
		got := g.wantResult(r.Run.Plan.ID, "m1", call.Denied, "overlord/top has abandoned")
		if got.Cause != call.Refused {
			t.Errorf("%q does not count as a refusal", got.Detail)
		}
	})
}
