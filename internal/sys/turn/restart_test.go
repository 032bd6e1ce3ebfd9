package turn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
)

func TestRestartIsDueFromAMinuteBeforeUntilFiveAfter(t *testing.T) {
	now := time.Now()
	for left, want := range map[time.Duration]bool{
		8 * time.Hour: false, 61 * time.Second: false, time.Minute: true, 0: true, -299 * time.Second: true,
		-5 * time.Minute: false,
	} {
		table := Table{restart: restart{at: now.Add(left)}}
		if got := table.HoldsLateWork(now); got != want {
			t.Errorf("with a restart in %s, HoldsLateWork = %v; want %v", left, got, want)
		}
	}
	if new(Table).HoldsLateWork(now) {
		t.Error("without a restart, HoldsLateWork = true")
	}
}

func TestRoutineRebootAwaitsOnlyWorkThatRanAtItsArrival(t *testing.T) {
	now := time.Now()
	own, other := &Call{rank: 2, isRebooting: true}, &Call{rank: 1}
	ownTurn := &request{call: own, things: []string{"list/reboot"}, isHeld: true}
	asks := func(thing string) *request { return &request{call: other, things: []string{thing}} }

	for _, c := range []struct {
		name     string
		call     Call
		requests []*request
		restart  restart
		isForced bool
		want     string
	}{
		{name: "earlier change", call: Call{rank: 1}, want: "awaited"},
		{name: "change between the list's start and its reboot", call: Call{rank: 3}, want: "awaited"},
		{name: "later change", call: Call{rank: 4}, want: "killed"},
		{name: "not routine", isForced: true, want: "killed"},
		{name: "read", call: Call{IsRead: true}},
		{name: "terminal", call: Call{IsUrgent: true}, want: "killed"},
		{name: "another reboot", call: Call{isRebooting: true}},
		{name: "list that waits for a restart", restart: restart{at: now.Add(time.Hour), waiters: []*Call{other}}},
		{name: "list behind the reboot's own", requests: []*request{ownTurn, asks("list/reboot")}, want: "killed"},
		{name: "list whose turn has just come", requests: []*request{asks("list/reboot")}, want: "awaited"},
		{
			name: "change that waits for a path", want: "awaited",
			requests: []*request{{call: new(Call), things: []string{"/etc"}, isHeld: true}, asks("/etc")},
		},
		{name: "restart is about to strike", restart: restart{at: now.Add(time.Second)}, want: "killed"},
		{name: "restart is hours away", restart: restart{at: now.Add(time.Hour)}, want: "awaited"},
		{name: "restart has not come", restart: restart{at: now.Add(-time.Second)}, want: "awaited"},
	} {
		*other = c.call
		table := &Table{calls: []*Call{own, other}, requests: c.requests, restart: c.restart}
		awaited, killed := Reboot{Call: own, isRoutine: !c.isForced, arrival: 3}.divideWork(table, now)
		if got := strings.Repeat("awaited", len(awaited)) + strings.Repeat("killed", len(killed)); got != c.want {
			t.Errorf("%s: the job is %q; want %q", c.name, got, c.want)
		}
	}
}

func TestLongListOfJobsCountsTheRest(t *testing.T) {
	if got := shortenJobs(make([]string, maxNamed+3)); len(got) != maxNamed+1 || got[maxNamed] != "3 more jobs" {
		t.Errorf("shortenJobs = %q; want %d jobs and a count", got, maxNamed)
	}
}

func TestRebootNamesEachBlockerInTurnAndThenChecksRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		for i, name := range []string{"ann", "bob"} {
			_, c := enterCall(t.Context(), &table, name)
			time.AfterFunc(time.Duration(i+1)*time.Minute, c.Leave)
		}
		ctx, own := enterCall(t.Context(), &table, "eve")
		var told []string
		revoked := errors.New("revoked")
		own.OnWait = func(waitsFor string) { told = append(told, waitsFor) }
		own.MayGoOn = func() error { return revoked }
		reboot := own.BeginReboot(true)
		_, late := enterCall(t.Context(), &table, "late")

		killed, err := reboot.AwaitWork(ctx)
		if !errors.Is(err, revoked) || !slices.Equal(killed, []string{late.String()}) {
			t.Errorf("AwaitWork = %q, %v; want the later job, and the refusal", killed, err)
		}
		want := []string{Job{Operator: "ann"}.String(), Job{Operator: "bob"}.String(), ""}
		if !slices.Equal(told, want) {
			t.Errorf("OnWait got %q; want %q", told, want)
		}
	})
}

func TestRebootThatTimesOutNamesAllBlockers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		enterCall(t.Context(), &table, "ann")
		enterCall(t.Context(), &table, "bob")
		ctx, stop := context.WithTimeoutCause(t.Context(), time.Minute, &call.Error{Code: call.Timeout})
		defer stop()
		ctx, own := enterCall(ctx, &table, "eve")

		_, err := own.BeginReboot(true).AwaitWork(ctx)
		if text := fmt.Sprint(err); call.CodeOf(err) != call.Timeout || !strings.Contains(text, " of ann, job ") ||
			!strings.HasSuffix(text, " of bob") {
			t.Errorf("AwaitWork = %v; want a timeout that names ann and bob", err)
		}
	})
}

func TestOnlyALostRestartFailsItsWaiter(t *testing.T) {
	plan := func(isRoutine bool, delay time.Duration) func(*Call) {
		return func(c *Call) { c.BeginReboot(isRoutine).Plan(time.Now().Add(delay), false) }
	}
	for _, c := range []struct {
		name      string
		delay     time.Duration
		next      func(*Call)
		want      string
		wantHolds bool
	}{
		{"put off", time.Second, plan(false, time.Hour), "of bob has replaced the restart with one at ", false},
		{"brought forward", time.Hour, plan(true, time.Second), "of bob has replaced", true},
		{"shared", time.Minute, plan(true, time.Minute), "", true},
		{"cancelled", time.Second, (*Call).CancelRestart, "of bob has cancelled the restart", false},
	} {
		var table Table
		var lost []string
		_, ann := enterCall(t.Context(), &table, "ann")
		ann.OnRestartLost = func(why error) {
			lost = append(lost, call.DetailOf(why))
			if c.want != "" && table.HoldsLateWork(time.Now()) != c.wantHolds {
				t.Errorf("%s: the waiter is told before the next plan is known", c.name)
			}
		}
		ann.BeginReboot(false).Plan(time.Now().Add(c.delay), true)
		ann.Leave()

		_, bob := enterCall(t.Context(), &table, "bob")
		c.next(bob)
		if got := strings.Join(lost, ""); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: the waiter is told %q; want %q", c.name, got, c.want)
		}
		if got := table.HoldsLateWork(time.Now()); got != c.wantHolds {
			t.Errorf("%s: HoldsLateWork = %v; want %v", c.name, got, c.wantHolds)
		}
		if bob.CancelRestart(); len(lost) != 1 {
			t.Errorf("%s: after a further cancellation, the waiter has been told %q; want one reason", c.name, lost)
		}
	}
}
