//go:build system && bench

package systemtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/fleettest"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/program"
)

func TestBudgetsStepsBesideOrders(t *testing.T) {
	s := startSite(t, program.Today(t), 0)
	s.config = s.write("minion.yaml", "inventory_skip: [updates]") // Each would ask this host's apt the same.
	for i := range 200 {
		s.minion(fmt.Sprint("m", i))
	}
	s.await(200)
	alice := s.login("alice")
	alice.do("call m* agent.inventory --yes-count 200")
	compare := func(method, args string) float64 {
		file := s.write("ten.yaml", strings.Repeat("- {call: "+method+", with: "+args+"}\n", 10))
		orders := slices.Repeat([]string{"call m* " + method + " --args " + args}, 10)
		var took [2][]time.Duration
		ratios := make([]float64, 11) // Only times of the same round are compared, because the machine's speed drifts.
		for round := range ratios {
			for i, lines := range [][]string{{"steps " + file + " m*"}, orders} {
				began := time.Now()
				for _, line := range lines {
					alice.do(line + " --yes-count 200")
				}
				took[i] = append(took[i], time.Since(began))
			}
			ratios[round] = took[0][round].Seconds() / took[1][round].Seconds()
		}
		slices.Sort(ratios)
		asSteps, asOrders := median(took[0]).Seconds(), median(took[1]).Seconds()
		fmt.Printf("measured: ten of %s on 200 agents, medians: steps %.2f s, orders %.2f s; ratios %.2f\n",
			method, asSteps, asOrders, ratios)
		return ratios[len(ratios)/2]
	}
	ratio := compare("file.write", `{"path":"`+s.write("empty", "")+`","content":""}`)
	budget.Check(t, "ten steps that keep a file, in times of ten orders", ratio, 0.5, "x")
	ratio = compare("command.run", `{"argv":["true"]}`)
	budget.CheckMissed(t, "ten steps that start a program, in times of ten orders", ratio, 0.5, 0.59, "x")
}

func TestBudgetsSchedulesOfIdleAgent(t *testing.T) {
	s := startSite(t, program.Today(t), 0)
	s.config = s.write("minion.yaml", "inventory: off") // Its looks come at random times.
	with, without := s.minion("m01").pid(), s.minion("m02").pid()
	s.await(2)
	for i := range 20 {
		cron := fmt.Sprintf("%d %d * * *", i, (time.Now().UTC().Hour()+12)%24)
		s.root.do(fmt.Sprintf("schedule set s%d m01 --zone Europe/Berlin --cron", i), cron, "--", "true")
	}
	time.Sleep(70 * time.Second) // Both free the memory of their start.
	moreCPU := func() time.Duration { return fleettest.CPU(t, with) - fleettest.CPU(t, without) }
	before := moreCPU()
	time.Sleep(time.Minute)
	budget.Check(t, "CPU of an idle agent for 20 schedules, in a minute", (moreCPU()-before).Seconds()*1e3, 10, "ms")
	more := memory(t, with, "RssAnon") - memory(t, without, "RssAnon")
	budget.CheckMissed(t, "its memory for them, without the pages of its program", float64(more)/1e6, 1, 1.15, "MB")
}
