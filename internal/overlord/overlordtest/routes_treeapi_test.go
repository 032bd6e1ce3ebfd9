package overlordtest_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"unicode"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/internal/wire/session"
)

// Whatever a sub-overlord answers, the list has the other machines, and no text or time that would spoil it.
func TestTreeBoundsBadAnswers(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 1)
	var says atomic.Pointer[func(session.MapArgs) any]
	says.Store(new(func(session.MapArgs) any { return machines() })) // The overlord asks as soon as mid connects.
	lies(t, f, "mid", func(in session.MapArgs) any { return (*says.Load())(in) })
	f.Await(2)
	always := func(v any) func(session.MapArgs) any { return func(session.MapArgs) any { return v } }
	noise := "\x1b[2J\n\u009b" + strings.Repeat("x", 10_000)
	noisy := machines("x")
	noisy.Machines[0].Problem, noisy.Machines[0].Detail = noise, &session.MapDetail{
		Version: noise, Address: noise, DialAddress: noise, SinceMs: 1 << 62, LastSeenMs: -1 << 62, Facts: []byte("[]"),
	}
	for _, tt := range []struct {
		name, problem string
		answer        func(session.MapArgs) any
	}{
		{"no JSON", "malformed", always("{")},
		{"no name", "malformed", always(machines("a b"))},
		{"capitals", "malformed", always(machines("X"))},
		{"no group", "malformed", always(session.MapResult{Groups: map[string]string{noise: "x"}})},
		{"an error", "[2J", always(call.Errorf(call.Failed, "%s", noise))},
		{"pages without end", "limit of 32 MiB", func(in session.MapArgs) any {
			page := machines("x" + in.After)
			page.More, page.Groups = true, map[string]string{strings.Repeat("g", 60): "x[1-30000]"}
			return page
		}},
		{"noise", "", always(noisy)},
	} {
		says.Store(&tt.answer)
		resp, err := f.Conn.Tree.Minions(t.Context(), &apipb.TreeMinionsRequest{Groups: true})
		if err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		rows, problem := resp.Minions, resp.Summary.Overlords[0].Problem
		if !rows[0].Minion.Connected || (len(rows) == 3) != (tt.problem == "") ||
			!strings.Contains(problem, tt.problem) {
			t.Errorf("%s: %d machines, problem %q; want m01 and %q", tt.name, len(rows), problem, tt.problem)
		}
		for _, row := range rows {
			m := row.Minion
			text := problem + m.Problem + m.AgentVersion + m.Address + m.DialAddress
			if len(text) > 2500 || strings.ContainsFunc(text, unicode.IsControl) ||
				m.Name == "x" && (m.SinceMs != 0 || m.LastSeenMs != 0 || m.Facts != nil) {
				t.Errorf("%s: %.300v", tt.name, m)
			}
		}
	}

	// The sub-overlord answers a ping with no result for its machine.
	c, err := f.Conn.Target("x", client.Options{Delegate: true})
	if err != nil {
		t.Fatal(err)
	}
	pings, err := c.Ping(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer pings.Close()
	for r, err := range pings.Results() {
		if err != nil || r.Code != call.NoAnswer || !strings.Contains(r.Detail, "malformed") || pings.Via() != "mid" {
			t.Errorf("%+v via %q, %v; want a malformed answer of mid", r, pings.Via(), err)
		}
	}
}
