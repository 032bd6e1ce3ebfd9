//go:build system && bench

package systemtest_test

import (
	"testing"
	"time"

	"dominion/internal/fleettest"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/program"
)

// An idle hour has six looks and one report. agent.inventory costs the agent more than one of each, because it reads
// every source whether or not that has changed.
func TestBudgetsInventoryOfIdleAgent(t *testing.T) {
	s := startSite(t, program.Today(t), 0)
	s.config = s.write("on.yaml", "inventory: on")
	on := s.minion("m01")
	s.config = s.write("off.yaml", "inventory: off")
	off := s.minion("m02")
	s.await(2)
	time.Sleep(70 * time.Second) // Both free the memory of their start.
	s.root.do("inventory m01 packages").prints("dpkg")
	s.root.do("run * -- true") // It brings two looks.
	more := fleettest.RSS(t, on.pid()) - fleettest.RSS(t, off.pid())
	budget.CheckMissed(t, "resident memory of an idle agent for its inventory", float64(more)/1e6, 2, 2.2, "MB")
	more = memory(t, on.pid(), "RssAnon") - memory(t, off.pid(), "RssAnon")
	budget.Check(t, "that without the pages of its program", float64(more)/1e6, 2, "MB")
	before := fleettest.CPU(t, on.pid())
	for range 6 {
		s.root.do("call m01 agent.inventory")
	}
	budget.Check(t, "its CPU for six full looks and reports", (fleettest.CPU(t, on.pid()) - before).Seconds(), 1, "s")
}
