//go:build bench

package fleettest_test

import (
	"fmt"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/program"
)

func TestBenchWholeTree(t *testing.T) { measureWholeTree(t, 300) }
func TestScaleWholeTree(t *testing.T) { measureWholeTree(t, 1000) }

// measureWholeTree compares three sub-overlords, of which one is stopped, with one overlord that has as many machines.
func measureWholeTree(t *testing.T, each int) {
	each = budget.Size(each, 20)
	flat := fleettest.NewTree(t, fleettest.TreeConfig{Binary: program.Today(t)})
	flat.Crowd(3 * each)
	tree := startTreeWithGap(t, each)
	checkAllAreCounted(t, tree, each)
	for _, c := range []struct {
		words  string
		status int // It is the exit status in the tree.
	}{{"machines", 0}, {"ping *", 3}, {"status", 0}} {
		var direct, delegated []time.Duration
		for range budget.Rounds(7) {
			_, took := runAtTop(t, flat, 0, c.words)
			direct = append(direct, took)
			_, took = runAtTop(t, tree, c.status, c.words+" --delegate")
			delegated = append(delegated, took)
		}
		work := fmt.Sprintf("`%s --delegate`, %s", c.words, formatMachines(3*each))
		budget.Itself.Compare(t, work, budget.Median(delegated), "at one overlord", budget.Median(direct), 2)
	}
}
