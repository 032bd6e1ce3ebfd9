package agent

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/wire/session"
)

// The overlord of this test cuts nothing.
func TestMachineEndsTerminalThatLosesItsRight(t *testing.T) {
	t.Parallel()
	const open = "{operators: alice, methods: '*', targets: '*'}"
	const guarded = "{operators: alice, methods: '*', targets: '*', approvals: 1}"
	window := fmt.Sprintf(`{operators: alice, methods: '*', targets: '*', when: 'now < timestamp("%s")'}`,
		stamp(time.Now().Add(time.Hour)))
	for _, tt := range []struct {
		name                   string
		roster, policy         string // These lines are in force when the terminal opens.
		nextRoster, nextPolicy string // These lines come while it is open.
		passed                 time.Duration
		want                   string
	}{
		{name: "right for a time", roster: guarded, passed: 2 * time.Hour, want: "has expired"},
		{name: "window in the roster", roster: window, passed: 2 * time.Hour, want: "the roster does not let alice"},
		{name: "window in its own policy", policy: window, passed: 2 * time.Hour, want: "this machine's policy"},
		{name: "window in a later version", roster: open, nextRoster: window, passed: 2 * time.Hour, want: "only when now"},
		{name: "window in a later policy", nextPolicy: window, passed: 2 * time.Hour, want: "only when now"},
		{
			name: "version without the right", roster: open, nextRoster: strings.Replace(open, "alice", "bob", 1),
			want: "the roster does not let alice",
		},
		{
			name: "version that wants an approval", roster: open, nextRoster: guarded,
			want: "requires 1 approval",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var passed atomic.Int64
			x := newTerminalTest(t, func(opt *Options) {
				opt.Now = func() time.Time { return time.Now().Add(time.Duration(passed.Load())) }
			})
			setPolicy := func(line string) {
				if line != "" {
					x.agent.SetPolicy(rt.Must(policy.Parse([]byte("- " + line))))
				}
			}
			setPolicy(tt.policy)
			if tt.roster != "" {
				x.roster = rt.First(x.f.Trust.Pin(), tt.roster)
				x.agent.verifier.roster.now.Store(&RosterView{Version: x.roster})
			}
			if tt.roster == guarded {
				x.right = rt.Vouch(roster.Statement{
					Kind: roster.Right, Fleet: x.roster.Fleet, Serial: 1, Author: "alice",
					Methods: "terminal.open", Targets: "web1",
					FromMs: time.Now().UnixMilli(), UntilMs: time.Now().Add(time.Hour).UnixMilli(),
				}, "alice", "bob").Encoded
			}

			c, operator, err := x.open(x.f.Alice, call.JobID{})
			WantNil(t, err)
			Must[int](t)(io.ReadFull(operator, make([]byte, len("ready"))))

			setPolicy(tt.nextPolicy)
			if tt.nextRoster != "" {
				next := rt.Next(x.roster, "policy", "["+tt.nextRoster+"]")
				Must[[]byte](t)(x.peer.Session.Call(t.Context(), session.MethodRoster, next.Encode()))
			}
			if tt.passed > 0 {
				time.Sleep(timedLook + timedLook/5) // A slower machine only skips this check.
				if len(x.agent.streams.all()) != 1 {
					t.Fatal("the terminal has ended within its window")
				}
				passed.Store(int64(tt.passed))
			}

			wait.Until(t, "the terminal ends", func() bool { return len(x.agent.streams.all()) == 0 })
			r := c.Wait()
			WantCode(t, r, call.Denied)
			if !strings.Contains(r.Detail, tt.want) {
				t.Errorf("the result says %q; want %q", r.Detail, tt.want)
			}
		})
	}
}
