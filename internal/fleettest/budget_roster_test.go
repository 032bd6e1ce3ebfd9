//go:build bench

package fleettest_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/fleettest"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/wait"
	"dominion/internal/pki"
	rt "dominion/internal/roster/rostertest"
)

// Each simulated machine parses and verifies each version itself.
func TestBudgetsRoster(t *testing.T) {
	r := &rig{t: t, state: filepath.Join(t.TempDir(), "overlord")}
	r.overlord, r.address = fleettest.StartOverlord(t, r.state, "127.0.0.1:0")
	r.dial()
	var people []string
	for i := range 497 {
		people = append(people, fmt.Sprint("person", i))
	}
	v := rt.First(pki.Pin(rt.Must(r.conn.Root())), "{teams: ops, methods: '*', targets: '*', approvals: 1}", people...)
	crowd := fleettest.StartCrowd(t, fleettest.Simulation{
		Overlord: r.address, State: r.state, Prefix: "s", Count: 5000,
		Roster: v.Digest,
	})
	r.await(5000)
	var took, cpu []time.Duration
	defer profileCrowd(crowd)()
	defer r.profiled()()
	for range 4 {
		began, before := time.Now(), fleettest.CPU(t, r.overlord.PID())
		rt.Must(r.conn.ProposeRoster(t.Context(), nil, v))
		wait.Until(t, "all machines have the version", func() bool {
			time.Sleep(200 * time.Millisecond) // Each question costs the overlord some milliseconds.
			states := rt.Must(r.conn.RosterStates(t.Context()))
			return len(states) == 1 && states[0].Serial == v.Serial && states[0].Machines == "s[0001-5000]"
		})
		took, cpu = append(took, time.Since(began)), append(cpu, fleettest.CPU(t, r.overlord.PID())-before)
		v = rt.Next(v, "exempt", fmt.Sprint("old", v.Serial))
	}
	what := fmt.Sprintf("a roster of 500 people to 5,000 machines, with %s of the overlord's CPU", median(cpu[1:]))
	budget.Check(t, what, median(took[1:]).Seconds(), 10, "s")
}
