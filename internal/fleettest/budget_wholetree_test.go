//go:build bench

package fleettest_test

import (
	"fmt"
	"testing"
	"time"

	"dominion/internal/fleettest"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/program"
)

// The commands take turns at the two fleets, so that a busy moment costs both the same.
func TestBudgetsWholeTree(t *testing.T) {
	const each, rounds = 1000, 21
	flat := fleettest.NewTree(t, fleettest.TreeConfig{Binary: program.Today(t)})
	flat.Crowd(3 * each)
	tree := startTreeWithGap(t, each)
	checkAllAreCounted(t, tree, each)
	for _, c := range []struct {
		words  string
		status int // It is the exit status in the tree.
	}{{"minions", 0}, {"ping *", 3}, {"status", 0}} {
		var direct, delegated []time.Duration
		for range rounds {
			_, took := runAtTop(t, flat, 0, c.words)
			direct = append(direct, took)
			_, took = runAtTop(t, tree, c.status, c.words+" --delegate")
			delegated = append(delegated, took)
		}
		fmt.Printf("budget: %s for %d direct machines: %.1f ms; below 3 sub-overlords, one stopped: %.1f ms\n",
			c.words, 3*each, us(median(direct))/1e3, us(median(delegated))/1e3)
		budget.Check(t, c.words+" --delegate, against direct machines", us(median(delegated))/us(median(direct)), 2, "×")
	}
}
