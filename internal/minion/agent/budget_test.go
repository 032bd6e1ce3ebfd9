//go:build bench

package agent

import (
	"testing"
	"time"

	. "dominion/internal/minion/miniontest"
	"dominion/internal/testing/fleettest/budget"
	rt "dominion/internal/trust/roster/rostertest"
)

// An agent checks an order when it arrives, and again before its start.
func TestBenchPersonalSignature(t *testing.T) {
	f := NewFleet(t)
	v := rt.First(f.Trust.Pin(), "{teams: ops, methods: '*', targets: 'web*', approvals: 1, approvers: ops}")
	agents := []*Agent{
		newAgent(t, f, nil), newAgent(t, f, func(o *Options) { o.saved = map[string][]byte{FileRoster.Name: v.Encode()} }),
	}
	took := budget.Alternate(1001, 2, func(way int) time.Duration {
		a, c := agents[way], f.Call(t, Draft{Method: "test.ping"})
		if way == 1 {
			c.Evidence = rt.Vouch(rt.State(v, c), "alice", "bob").Encoded
		}
		began := time.Now()
		d := rt.Must(a.verifier.verify(c, sessionView{peer: "dc1"}, began))
		WantNil(t, a.MayRun("dc1", d.cert, d.claim, d.request(began)))
		return time.Since(began)
	})

	budget.Agent.Time(t, "checks of an order", took[0], budget.NoGoal)
	budget.Agent.ExtraTime(t, "extra time for a personal signature and one approval", took[1], took[0],
		300*time.Microsecond)
}
