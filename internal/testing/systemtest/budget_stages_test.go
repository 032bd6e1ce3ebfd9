//go:build system && bench

package systemtest_test

import (
	"fmt"
	"testing"

	"dominion/internal/testing/fleettest/budget"
)

func TestBenchOneAtATimeBesideSSH(t *testing.T) {
	machines := budget.Size(30, 3)
	p := startPeers(t, machines)
	loop := fmt.Sprintf("sh -ec 'for m in $(seq -f m%%02g %d); do ssh -F warm $m true; done'", machines)
	p.run(loop) // This opens the connections.
	p.operator.do(fmt.Sprint("call m* agent.inventory --yes-count ", machines))

	took := p.compare(comparison{rounds: 5, ways: []string{
		fmt.Sprintf("dominion run 'm*' --batch 1 --yes-count %d -- true", machines), loop,
	}})
	work := fmt.Sprintf("`run --batch 1 -- true` on %d machines", machines)
	budget.Peers.Compare(t, work, took[0], "a loop of `ssh`", took[1], 1)
}
