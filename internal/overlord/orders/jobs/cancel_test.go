package jobs

import (
	"context"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
)

func (g *rig) cancelAs(by string, id call.JobID) (*apipb.CancelResponse, error) {
	resp, err := g.Cancel(g.as(by), &apipb.CancelRequest{Job: id.String()})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// wantCancel cancels a job as alice, and fails unless these machines may run it, and those are not reached.
func (g *rig) wantCancel(id call.JobID, running, unreached string) *apipb.CancelResponse {
	g.t.Helper()
	got, err := g.cancelAs("alice", id)
	g.must(err)
	missed := ""
	for _, u := range got.Unreached {
		missed += u.Machines
	}
	if got.Running != running || missed != unreached || g.row(id).Cancelled.IsZero() {
		g.t.Errorf("Cancel = %v; want it stored, %q running and %q not reached", got, running, unreached)
	}
	return got
}

// wantNoCancel fails unless an operator's cancellation is refused and leaves no trace in the job.
func (g *rig) wantNoCancel(by string, id call.JobID, code call.Code, text string) {
	g.t.Helper()
	_, err := g.cancelAs(by, id)
	g.wantError("Cancel by "+by, err, code, text)
	if r := g.Table.job(id); g.audited("job.cancel", id) > 0 || r != nil && r.Run.Cancelled() {
		g.t.Errorf("the job is cancelled in spite of: %v", err)
	}
}

func TestCancelEndsRunningCallsAndSkipsWaitingOnes(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.boot()
		m1 := g.connect("m1")
		id := g.start(order{to: "m[1,2]", wait: true}).Run.Plan.ID
		_, err := g.Cancel(g.as("alice"), &apipb.CancelRequest{Job: "?"})
		g.wantError("a bad id", err, call.Invalid, "")
		g.wantNoCancel("bob", call.NewJobID(time.Now()), call.NotFound, "is running")
		g.wantNoCancel("bob", id, call.Denied, "job.cancel")
		if got := g.wantCancel(id, "m1", ""); got.Skipped != "m2" || got.StaysOpen {
			t.Errorf("Cancel = %v; want m2 skipped", got)
		}
		m1.want("call", "cancel", "withdraw")
		m1.reply(call.Cancelled, "")
		g.wantResult(id, "m1", call.Cancelled, "")

		closing := g.add(order{to: "m1"}).Run.Plan.ID
		g.must(g.Storage.CloseJob(t.Context(), closing, job.End{}))
		g.wantNoCancel("alice", closing, call.NotFound, "is running")
	})
}

func TestCancelTakesEffectEvenIfTheStoreFails(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1 := g.connect("m1")
		id := g.start(order{to: "m1"}).Run.Plan.ID
		g.faults.FailAll("CancelJob")
		_, err := g.cancelAs("alice", id)
		g.wantError("Cancel", err, call.Unavailable, "not stored yet: "+faulttest.Text)
		m1.want("call", "cancel", "withdraw")
		m1.reply(call.Cancelled, "")

		g.Withdraw(g.start(order{to: "m1", fromParent: true}), "top")
		g.wantLogged("the cancellation of the job could not be stored")
		m1.want("call", "cancel", "withdraw")
		m1.reply(call.Cancelled, "")

		closed := g.stored(order{to: "m1"}, ended("m1", call.NoAnswer)).ID
		g.faults.FailAll("CancelClosedJob")
		_, err = g.cancelAs("alice", closed)
		g.wantError("Cancel of a closed job", err, call.Unavailable, "not stored yet")
		m1.want("withdraw")

		g.faults.Mend()
		pass(time.Second)
		for _, id := range []call.JobID{id, closed} {
			if g.show(id).CancelledMs == 0 {
				t.Errorf("the cancellation of %s is not stored when the store works again", id)
			}
		}
	})
}

func TestJobCanBeCancelledBeforeItIsLoaded(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		script := g.upload("echo")
		id := g.stored(script).ID
		if got := g.wantCancel(id, "m1", "m1"); !got.StaysOpen || g.Table.Count() > 0 {
			t.Errorf("Cancel = %v; want the job to stay open, and out of the table", got)
		}
		if n := g.files.Blobs.DropUnused(time.Now().Add(time.Second)); n != 1 {
			t.Error("the job that does not run keeps its script in the cache")
		}
		g.connect("m1").want("withdraw")
		g.wantUnconfirmed(id, "")
	})
}

func TestCancelReachesMachinesThatAnOpenJobGaveUpOn(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1 := g.connect("m1")
		first := g.stored(order{to: "m[1,2]"}, ended("m1", call.NoAnswer)).ID
		second := g.stored(order{to: "m[1,2]"}, ended("m1", call.NoAnswer)).ID
		g.boot()
		g.wantCancel(first, "m[1,2]", "m2")
		m1.want("withdraw")
		g.faults.FailAll("stopGivenUp")
		g.wantCancel(second, "m2", "m2")
		g.wantLogged("cannot notify unreachable machines")
	})
}

func TestClosedJobIsCancelledWhereItMayStillRun(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.boot()
		m1, rack := g.connect("m1"), g.connect("rack1")
		answered := g.stored(order{to: "m1"}, ended("m1", call.OK)).ID
		terminal := g.stored(order{to: "m1", method: stream.MethodTerminal}, ended("m1", call.SessionLost)).ID
		g.wantNoCancel("bob", answered, call.NotFound, "is running")
		g.wantNoCancel("alice", terminal, call.NotFound, "is running")

		rack.says(session.MethodLate, session.LateResult{"m2": finished("{}")})
		endedBelow := g.stored(order{behind: "m2"}, ended("m2", call.NoAnswer)).ID
		g.wantNoCancel("alice", endedBelow, call.NotFound, "is running")
		rack.want(session.MethodLate)

		rack.says(session.MethodLate, session.LateResult{})
		rack.says(session.MethodStop, session.StopResult{})
		id := g.stored(order{to: "m1", behind: "m2"}, ended("m1", call.NoAnswer), ended("m2", call.SessionLost)).ID
		g.wantNoCancel("bob", id, call.Denied, "job.cancel")
		g.wantCancel(id, "m[1,2]", "")
		m1.want("withdraw")
		rack.want(session.MethodLate, "stop m2")
		if why := g.stops.reasonFor(id, "m1"); why != nil {
			t.Errorf("the stop is remembered although all have confirmed it: %v", why)
		}
		g.faults.Sweep(t, "findGivenUp", func() error { _, err := g.cancelAs("alice", id); return err })

		for _, damaged := range []store.Job{{}, {Order: g.row(id).Order, Delegated: []byte{0xff}}} {
			if err := g.tellGivenUp(damaged, []string{"m1"}); err == nil {
				t.Error("machines count as told of a job whose row is damaged")
			}
		}
	})
}

// A machine's announcement finds the stored cancellation, and notes the stop a moment before it tells the machine.
func TestCancelOfAClosedJobTellsAMachineWhoseStopIsNotedAlready(t *testing.T) {
	onRig(t, func(_ *testing.T, g *rig) {
		g.boot()
		m1 := g.connect("m1")
		id := g.stored(order{to: "m1"}, ended("m1", call.SessionLost)).ID
		row := g.row(id)
		row.Cancelled = row.Closed
		g.reviewClosed(row, "m1")
		g.wantCancel(id, "m1", "")
		m1.want("withdraw")
	})
}

func TestConfirmedMachineCountsAsReachedAlthoughItAnnouncesTheJobDuringTheSave(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.boot()
		row := g.row(g.stored(order{to: "m1"}, ended("m1", call.SessionLost)).ID)
		row.Cancelled = row.Closed
		g.reviewClosed(row, "m1")
		g.stops.confirm(row.ID, "m1")

		g.Storage.RetryStop(nil, func(context.Context) error {
			time.Sleep(time.Second)
			g.reviewClosed(row, "m1")
			return nil
		})
		unreached := g.awaitStops(t.Context(), confirmTime, func(*stop, string) bool { return true })
		if len(unreached) > 0 {
			t.Errorf("%q are not reached; want none", unreached[0].machines())
		}
	})
}

func TestSubOverlordVouchesOnlyByAClearAnswer(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		g.boot()
		rack := g.connect("rack1")
		rack.says(session.MethodLate, session.LateResult{})
		for _, tt := range []struct {
			answer    any
			unreached string
		}{
			{session.StopResult{Known: "m[1,2]"}, ""},
			{session.StopResult{Known: "m[1,2]", Unreached: "m2"}, "m2"},
			{session.StopResult{Known: "m[1,2]", Unreached: "["}, "m[1,2]"},
			{session.StopResult{Known: "["}, "m[1,2]"},
			{call.Errorf(call.Busy, "later"), "m[1,2]"},
		} {
			rack.says(session.MethodStop, tt.answer)
			p := g.stored(order{behind: "m[1,2]"}, ended("m1", call.NoAnswer), ended("m2", call.NoAnswer))
			g.wantCancel(p.ID, "m[1,2]", tt.unreached)
		}
	})
}

func TestOpenOfListsTheJobsOfAnOperatorThatMayStillRun(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		lost := g.stored(order{to: "m1", age: time.Minute}, ended("m1", call.NoAnswer)).ID.String()
		open := g.stored(order{to: "m1"}).ID.String()
		g.stored(order{to: "m1", by: "bob"})
		g.stored(order{to: "m1", method: stream.MethodTerminal}, ended("m1", call.SessionLost))
		for givenUp, want := range map[bool][]string{false: {open}, true: {lost, open}} {
			if got, err := g.OpenOf(t.Context(), "alice", givenUp); err != nil || !slices.Equal(got, want) {
				t.Errorf("OpenOf(alice, %t) = %v, %v; want %v", givenUp, got, err, want)
			}
		}
		g.faults.Sweep(t, "OpenOf", func() error { _, err := g.OpenOf(t.Context(), "alice", true); return err })
	})
}

func (g *rig) encode(v any) []byte {
	doc, err := json.Marshal(v)
	g.must(err)
	return doc
}

func (g *rig) stopFromParent(id call.JobID, code call.Code, machines string) (session.StopResult, error) {
	refused := []session.Refusal{{Code: uint32(code), Detail: "the parent says no", Machines: machines}}
	return g.StopForParent(g.t.Context(), "top", g.encode(session.StopArgs{Job: id.String(), Refused: refused}))
}

func TestParentStopsOnlyTheJobsThatCameFromIt(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		m1, lost := g.connect("m1"), ended("m2", call.NoAnswer)
		closed := g.stored(order{to: "m2", fromParent: true}, lost).ID
		for _, tt := range []struct {
			name    string
			id      call.JobID
			want    session.StopResult
			records int
		}{
			{"open and local", g.start(order{to: "m1"}).Run.Plan.ID, session.StopResult{}, 0},
			{"open", g.start(order{to: "m1", fromParent: true}).Run.Plan.ID, session.StopResult{Known: "m1"}, 1},
			{"closed", closed, session.StopResult{Known: "m2", Unreached: "m2"}, 1},
			{"closed and local", g.stored(order{to: "m2"}, lost).ID, session.StopResult{}, 0},
			{"unknown", call.NewJobID(time.Now()), session.StopResult{}, 0},
		} {
			for range 2 { // The parent repeats itself.
				if got, err := g.stopFromParent(tt.id, call.Cancelled, "m[1,2]"); err != nil || got != tt.want {
					t.Errorf("%s: %+v, %v; want %+v", tt.name, got, err, tt.want)
				}
			}
			if n := g.audited("job.cancel", tt.id); n != tt.records {
				t.Errorf("%s: %d cancellations are audited; want %d", tt.name, n, tt.records)
			}
		}
		m1.want("call", "call", "cancel", "withdraw")

		id := call.NewJobID(time.Now())
		g.faults.FailAll("withdrawClosed")
		_, err := g.stopFromParent(id, call.Cancelled, "m1")
		g.wantError("without a store", err, call.Unavailable, faulttest.Text)
		tooMany := g.encode(session.StopArgs{Job: id.String(), Refused: make([]session.Refusal, MaxRefusals+1)})
		for raw, text := range map[string]string{"{": "arguments", "{}": "invalid job", string(tooMany): "reasons"} {
			_, err := g.StopForParent(t.Context(), "top", []byte(raw))
			g.wantError("a bad request", err, call.Invalid, text)
		}
	})
}
