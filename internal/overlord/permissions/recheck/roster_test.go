package recheck

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

// The clock of synctest begins at midnight.
const (
	firstHour  = `{operators: alice, methods: '*', targets: '*', when: 'now.getHours("UTC") == 0'}`
	secondHour = `{operators: alice, methods: '*', targets: '*', when: 'now.getHours("UTC") == 1'}`
	webAlways  = `{operators: alice, methods: '*', targets: 'web*'}`
	dbApproved = `{operators: alice, methods: '*', targets: 'db*', approvals: 1}`
)

func TestRosterVerdictFollowsTheTime(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, lines string
		kind        Kind
		startsIn    time.Duration
		approvers   []string
		want        []string // These are the refusals after an hour.
	}{
		{name: "terminal", lines: firstHour, kind: Terminal, want: []string{"[db1 web1] denied false"}},
		{name: "tunnel", lines: firstHour, kind: Tunnel, want: []string{"[db1 web1] denied false"}},
		{name: "waiting call", lines: firstHour + "," + webAlways, kind: WaitingCall, want: []string{"[db1] denied false"}},
		{
			name: "stage that now needs an approval", lines: firstHour + "," + webAlways + "," + dbApproved, kind: LaterStage,
			want: []string{"[db1] denied false"},
		},
		{
			name: "stage that has the approval", lines: firstHour + "," + webAlways + "," + dbApproved, kind: LaterStage,
			approvers: []string{"bob"},
		},
		{name: "terminal between two adjacent windows", lines: firstHour + "," + secondHour, kind: Terminal},
		{name: "order timed for the next window", lines: firstHour, kind: TimedOrder, startsIn: 24 * time.Hour},
		{name: "schedule, whose machines check each run", lines: firstHour, kind: Schedule},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				co := coretest.Open(t)
				j, v := New(access.New(co, rt.Must(methods.New(co)))), rt.First(co.Keys.Pin(), tt.lines)
				j.access.Roster.Store(v)
				statement := roster.Statement{Kind: roster.Order, Fleet: v.Fleet, Serial: v.Serial, Author: "alice"}
				w := &Work{
					Kind: tt.kind, Operator: "alice", Claim: roster.Claim{Evidence: rt.Vouch(statement, "alice", tt.approvers...)},
					Rights: policy.CallsOf("test.ping"), Machines: []string{"db1", "web1"}, Starts: time.Now().Add(tt.startsIn),
				}
				wantRefusals(t, "at first", j, w)
				j.Now().HasTimeChanged(w)

				time.Sleep(time.Hour - time.Second)
				wantRefusals(t, "in the last second", j, w)
				if j.Now().HasTimeChanged(w) {
					t.Error("a change is reported within the window")
				}

				time.Sleep(time.Second)
				wantRefusals(t, "after an hour", j, w, tt.want...)
				// Work that has come to need its approval is reviewed too, since some agents cannot check one.
				if got, want := j.Now().HasTimeChanged(w), tt.want != nil || tt.approvers != nil; got != want {
					t.Errorf("HasTimeChanged() = %t; want %t", got, want)
				}

				time.Sleep(time.Second)
				if j.Now().HasTimeChanged(w) {
					t.Error("a change is reported twice")
				}
			})
		})
	}
}
