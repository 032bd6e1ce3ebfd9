//go:build system && bench

package systemtest_test

import (
	"fmt"
	"testing"

	"dominion/internal/testing/fleettest/budget"
)

func TestBenchHealthCheck(t *testing.T) {
	machines := budget.Size(30, 3)
	p := startPeers(t, machines)
	p.operator.do(fmt.Sprint("call m* agent.inventory --yes-count ", machines))
	for _, batch := range []int{1, machines / 3} {
		rollout := fmt.Sprintf("dominion run 'm*' --batch %d --yes-count %d", batch, machines)
		ways := []string{rollout + " -- true", rollout + " --no-health-check -- true"}
		took := p.compare(comparison{rounds: 5, ways: ways})
		work := fmt.Sprintf("`run --batch %d -- true` on %d machines", batch, machines)
		budget.Itself.Compare(t, work, took[0], "`--no-health-check`", took[1], budget.NoGoal)
	}
}

func TestBenchGuardedChange(t *testing.T) {
	p := startPeers(t, 1)
	const guarded = "dominion copy app.conf m01:TO --validate true --apply true"
	took := p.compare(comparison{rounds: 11, prepare: "echo ROUND >app.conf", check: "cmp app.conf TO", ways: []string{
		guarded,
		"dominion copy app.conf m01:TO",
		"sh -c 'scp -q -F warm app.conf m01:TO && ssh -F warm m01 true && ssh -F warm m01 true'",
	}})
	const work = "`copy --validate true --apply true` of a small file"
	budget.Itself.Compare(t, work, took[0], "`copy`", took[1], budget.NoGoal)
	budget.Peers.Compare(t, work, took[0], "`scp`, then `ssh` twice", took[2], 1)
}
