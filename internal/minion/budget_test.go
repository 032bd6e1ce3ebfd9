//go:build bench

package minion

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dominion/internal/fleettest/budget"
	rt "dominion/internal/roster/rostertest"
)

// An agent checks an order when it arrives, and again before its start.
func TestBudgetsPersonalSignature(t *testing.T) {
	f := newFleet(t)
	v := rt.First(f.trust.Pin(), "{teams: ops, methods: '*', targets: 'web*', approvals: 1, approvers: ops}")
	agents := []*Agent{
		newAgent(t, f, nil), newAgent(t, f, func(o *Options) { o.Saved = map[string][]byte{fileRoster: v.Encode()} }),
	}
	var took [2][]time.Duration
	for round := range 2 * 2001 {
		a, c := agents[round%2], f.call(t, draft{method: "test.ping"})
		if round%2 == 1 {
			c.Evidence = rt.Vouch(rt.State(v, c), "alice", "bob").Encoded
		}
		began := time.Now()
		d := rt.Must(a.verifier.verify(c, sessionView{peer: "dc1"}, began))
		wantNil(t, a.mayRun("dc1", d.cert, d.claim, d.request(began)))
		took[round%2] = append(took[round%2], time.Since(began))
	}
	slices.Sort(took[0])
	slices.Sort(took[1])
	what := fmt.Sprint("a personal signature and one approval, on top of ", took[0][1000])
	budget.CheckTime(t, what, (took[1][1000]-took[0][1000]).Seconds()*1000, 0.3, 0, "ms")
}
