//go:build system && bench

package systemtest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dominion/internal/fleettest/program"
)

// TestBudgetsTakeOver: 50 machines, whose overlord's active host is killed in the middle of a
// job, five times, and is then stopped, as a host that hangs.
func TestBudgetsTakeOver(t *testing.T) {
	p := newPair(t, program.Today(t), 50)
	var took []time.Duration
	for round := range 5 {
		took = append(took, p.kill(fmt.Sprintf("round%d", round)))
	}
	slices.Sort(took)
	within(t, "active host killed: until its job (2 s) ended, median of 5", took[2], 15*time.Second)
	within(t, "active host hangs: until the other is active", p.sleep(), 15*time.Second)
}

func within(t *testing.T, what string, took, limit time.Duration) {
	t.Helper()
	word := "within"
	if took > limit {
		word = "OVER"
		t.Fail()
	}
	fmt.Printf("budget: %-64s %10.2f ms   of %8.2f ms   %s\n", what, took.Seconds()*1000, limit.Seconds()*1000, word)
}
