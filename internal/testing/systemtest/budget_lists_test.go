//go:build system && bench

package systemtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/testing/fleettest/program"
)

func TestDistantLists(t *testing.T) {
	machines := budget.Size(8000, 20)
	lines := []string{"status --delegate", "machines --delegate a0007"}
	var bytes [2][]int64
	for i, binary := range []string{program.Today(t), program.LastRelease(t)} {
		t.Run(fmt.Sprint(i), func(t *testing.T) { // The crowd of one version ends before that of the other begins.
			top, link := startSite(t, binary, 0), delay.New(t)
			top.startCrowdBelow(link, machines)
			top.root.do("map build")
			top.root.do("status --delegate").prints(fmt.Sprintf("%d connected", machines+1))
			for _, line := range lines {
				var rounds []int64
				for range 3 {
					counts := countOver(link, 0, 0, func() { top.root.do(line) })
					rounds = append(rounds, counts.Up+counts.Down)
				}
				bytes[i] = append(bytes[i], budget.Median(rounds))
			}
		})
	}
	if t.Failed() {
		return
	}

	for i, line := range lines {
		work := fmt.Sprintf("`%s`, from a site of %s", line, budget.FormatCount(machines))
		reportTraffic(t, work, bytes[0][i], 10e3, bytes[1][i], "none", "")
	}
}

func TestDistantDatabase(t *testing.T) {
	few, many := budget.Size(1000, 10), budget.Size(10_000, 20)
	for _, c := range []struct {
		binary, version string
		groups          int
		goal            float64
	}{
		{program.LastRelease(t), ", last release", few, budget.NoGoal},
		{program.Today(t), "", few, budget.NoGoal},
		{program.Today(t), "", many, 200},
	} {
		server, link := pgtest.New(t), delay.New(t)
		direct := "127.0.0.1:" + server.Port
		s := startSite(t, c.binary, 0, "--store", strings.Replace(server.URL("postgres"), direct, link.To(direct), 1))
		s.root.hang = 10 * time.Minute

		counts := countOver(link, distance, 0, func() { s.importNumberedGroups(c.groups) })
		what := fmt.Sprintf("round trips to PostgreSQL for importing %s groups%s", budget.FormatCount(c.groups), c.version)
		budget.Overlord.Number(t, what, float64(counts.RoundTrips), c.goal)
		s.overlord.stop()
	}
}
