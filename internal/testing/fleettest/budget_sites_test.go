//go:build bench

package fleettest_test

import (
	"fmt"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/budget"
)

// A change of labels or groups at the top returns when each site has confirmed its copy.
func TestBenchCopiesAtSites(t *testing.T) {
	const sites = 3
	work := []string{"label set m0001 round=%d", "label set m* round=%d --force", "group set g%d m*0"}
	sizes := []int{budget.Size(190, 10), budget.Size(1900, 20)}
	costs := make([][2]time.Duration, len(work))
	for size, each := range sizes {
		t.Run(fmt.Sprint(each), func(t *testing.T) {
			r := &scaleRig{t: t, tree: startLargeTree(t, sites)}
			r.tree.Crowd(each)
			r.run("map build", "")
			r.run("label set m* rack=a role=b --force", "")
			round := 0
			for i, line := range work {
				costs[i][size] = budget.Repeat(5, func() time.Duration {
					round++
					return budget.Timed(func() { r.run(fmt.Sprintf(line, round), "") })
				})
			}
		})
	}
	for i, what := range []string{"a label on one", "a label on all", "a group of a tenth"} {
		what += " of " + formatMachines(sites*sizes[1]) + " at three sites"
		budget.Itself.Compare(t, what, costs[i][1], "a tenth of the fleet", costs[i][0], mostGrowth)
	}
}
