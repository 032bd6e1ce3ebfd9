//go:build system && bench

package systemtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/program"
)

// Three agents idle side by side: one with its inventory, one with 20 schedules, and one with neither.
func TestBenchIdleAgent(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.config = s.write("on.yaml", "inventory: on")
	usual := s.minion("m01")
	s.config = s.write("off.yaml", "inventory: off")
	bare, scheduled := s.minion("m02"), s.minion("m03")
	s.await(3)
	s.root.do("call m01 test.ping")
	for i := range 20 {
		cron := fmt.Sprintf("%d %d * * *", i, (time.Now().UTC().Hour()+12)%24)
		s.root.do(fmt.Sprintf("schedule set s%d m03 --zone Europe/Berlin --cron", i), cron, "--", "true")
	}
	// Only private memory counts. The program's own pages are a cache of its file, which the kernel can reclaim.
	extraMemory := func(agent *daemon) int64 {
		return memory(t, agent.pid(), "RssAnon") - memory(t, bare.pid(), "RssAnon")
	}

	// The first inventory comes at any time of the first minute. Then the agent frees the memory of its start.
	time.Sleep(budget.Size(75*time.Second, 0))
	usualBefore := cpu(t, usual)
	scheduledBefore := cpu(t, scheduled)
	bareBefore := cpu(t, bare)
	time.Sleep(budget.Size(15*time.Second, 0))
	used := cpu(t, usual) - usualBefore
	with := cpu(t, scheduled) - scheduledBefore
	without := cpu(t, bare) - bareBefore
	budget.Agent.Bytes(t, "private memory when idle", memory(t, usual.pid(), "RssAnon"), 12e6)
	budget.Agent.Time(t, "CPU in 15 idle seconds (once)", used, 15*time.Millisecond)
	budget.Agent.ExtraTime(t, "extra CPU in that time for 20 schedules", with, without, 2500*time.Microsecond)
	budget.Agent.Bytes(t, "extra private memory for 20 schedules", extraMemory(scheduled), 1e6)

	s.root.do("run m01,m02 -- true") // It brings two scans.
	budget.Agent.Bytes(t, "extra private memory for the inventory, just after an order", extraMemory(usual), 2e6)

	// An idle hour has six scans and one report. agent.inventory costs more, because it reads unchanged sources too.
	before := cpu(t, usual)
	for range budget.Rounds(6) {
		s.root.do("call m01 agent.inventory")
	}
	budget.Agent.Time(t, "CPU of six full scans and reports (once)", cpu(t, usual)-before, time.Second)
	s.until("the inventory lists dpkg", func() bool {
		return strings.Contains(s.root.run("inventory", "m01", "packages").out.String(), "dpkg")
	})
}
