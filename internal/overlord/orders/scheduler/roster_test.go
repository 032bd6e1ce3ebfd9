package scheduler

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/work/schedules"
)

func TestScheduleSaysWhereTheRosterStopsIt(t *testing.T) {
	const (
		open     = "{operators: ann, methods: '*', targets: '*'}"
		guarded  = "{operators: ann, methods: '*', targets: '*', approvals: 1}"
		onMonday = `{operators: ann, methods: '*', targets: '*', when: 'now.getDayOfWeek("UTC") == 1'}`
		stopped  = ": stopped by the roster: "
		refusal  = "the roster requires the personal signature of one of its people"
		signAnew = "ann runs: dominion schedule sign ping"
		setAnew  = "repeat its dominion schedule set"
	)
	for _, tt := range []struct {
		name, lines   string
		key, approver string            // These people's keys have signed.
		excuses       map[string]string // The machines have said this.
		restarts      bool
		state         string
		says          []string // The reasons have these texts. There are no reasons without any.
	}{
		{name: "allowed", lines: open, key: "ann", state: active},
		{name: "approved", lines: guarded, key: "ann", approver: "bob", state: active},
		{name: "outside its window now", lines: onMonday, key: "ann", state: active},
		{
			name: "window closed for good", key: "ann", state: "blocked", says: []string{"no future run is allowed"},
			lines: `{operators: ann, methods: '*', targets: '*', when: 'now < timestamp("1999-01-01T00:00:00Z")'}`,
		},
		{
			name: "condition on the count", key: "ann", state: "blocked", says: []string{
				"roster line",
				"count is not available",
			},
			lines: `{operators: ann, methods: '*', targets: '*', when: 'count <= 10'}`,
		},
		{name: "no approval", lines: guarded, key: "ann", state: "blocked", says: []string{"m[1,2]" + stopped, signAnew}},
		{name: "approver gone", lines: guarded, key: "ann", approver: "gone", state: "blocked", says: []string{signAnew}},
		{name: "signer gone", lines: open, key: "gone", state: "blocked", says: []string{"signed with is not in the " +
			"roster", setAnew}},
		{
			name: "no line", lines: strings.Replace(open, "ann", "bob", 1), key: "ann", state: "blocked",
			says: []string{"gives ann the right with: dominion roster edit"},
		},
		{
			name: "no approval for one machine", lines: guarded + ", {operators: ann, methods: '*', targets: m1}", key: "ann",
			state: active, says: []string{"m2" + stopped, signAnew},
		},
		{name: "unsigned, on machines without the roster", lines: open, state: active},
		{
			name: "unsigned, and all machines refuse", lines: open, excuses: map[string]string{"m1": refusal, "m2": refusal},
			state: "blocked", says: []string{"m[1,2]" + stopped, setAnew},
		},
		{
			name: "unsigned, with a stored refusal", lines: open, excuses: map[string]string{"m1": refusal},
			restarts: true, state: active, says: []string{"m1" + stopped, setAnew},
		},
		{
			name: "unsigned, and the fix was added below", lines: open, state: "blocked",
			excuses: map[string]string{"m1": stopped[2:] + refusal, "m2": stopped[2:] + refusal},
			says:    []string{"m[1,2]" + stopped + refusal + "\n"},
		},
		{
			name: "unsigned, with another reason", lines: open, excuses: map[string]string{"m1": refusal, "m2": "no disk"},
			state: active, says: []string{"m1" + stopped, "m2: no disk"},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				v := rt.First(s.Keys.Pin(), tt.lines, "ann")
				if tt.key != "" {
					statement := roster.Statement{Kind: roster.Schedule, Fleet: v.Fleet, Serial: v.Serial, Author: "ann"}
					s.find("ping").Claim.Evidence = rt.Vouch(statement, tt.key, strings.Fields(tt.approver)...)
				}
				for machine, why := range tt.excuses {
					s.peers.keepReceipt(machine, schedules.Receipt{Unable: []schedules.Excuse{{Machines: machine, Why: why}}})
				}
				s.pass(time.Second)
				if tt.restarts {
					s.restart()
				}
				s.Access.Roster.Store(v)

				list := rt.Must(s.ListSchedules(t.Context(), new(apipb.ListSchedulesRequest)))
				got, reasons := list.Schedules[0], ""
				for why, machines := range got.Unable {
					reasons += fmt.Sprintf("%s: %s\n", machines, why)
				}
				if got.State != tt.state || (got.NextMs != 0) != (tt.state == active) || (reasons == "") != (tt.says == nil) {
					t.Errorf("it is %s, next at %d, with the reasons %q; want %s", got.State, got.NextMs, reasons, tt.state)
				}
				for _, text := range tt.says {
					if !strings.Contains(reasons, text) {
						t.Errorf("the reasons are %q; want %q", reasons, text)
					}
				}
			})
		})
	}
}
