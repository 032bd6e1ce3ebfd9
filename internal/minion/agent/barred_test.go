package agent

import (
	"testing"
	"time"

	"dominion/call"
	. "dominion/internal/minion/miniontest"
)

func TestOverlordBarsOnlyItsOwnNewestOrders(t *testing.T) {
	t.Parallel()
	a := newAgent(t, NewFleet(t), func(*Options) {})
	var jobs []call.JobID
	for i := range maxBarred + 1 {
		jobs = append(jobs, call.NewJobID(time.Now()))
		a.barOrder("dc1", jobs[i])
	}

	if a.IsBarred("dc1", jobs[0]) || !a.IsBarred("dc1", jobs[1]) {
		t.Errorf("the agent does not keep exactly the newest %d orders", maxBarred)
	}
	if a.IsBarred("dc2", jobs[1]) {
		t.Error("the order is barred for another overlord too")
	}
}
