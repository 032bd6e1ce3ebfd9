//go:build bench

package fleettest_test

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
)

// Two overlords idle side by side, and a console watches one of them.
func TestBenchIdleOverlord(t *testing.T) {
	const machines = 20
	var rigs [2]*scaleRig
	for i := range rigs {
		rigs[i] = &scaleRig{t: t, tree: startLargeTree(t), machines: machines}
		crowd := rigs[i].tree.Top.Simulation(0, machines)
		crowd.Pretends = true
		storeInventories(t, rigs[i].tree.Top, machines)
		startEnrolledCrowd(t, rigs[i].tree.Top, crowd)
	}
	alone, watched := rigs[0], rigs[1]

	start := budget.Size(90*time.Second, time.Second) // An overlord stays awake for 75 s after its start.
	minute := budget.Size(time.Minute, time.Second)
	var aloneCPU, watchedCPU time.Duration
	watched.useConsole(func(browser *http.Client, home string, _ int) {
		var pages sync.WaitGroup
		defer pages.Wait()
		pages.Go(func() { followPage(t, browser, home+"inventory", "libexample", start+minute) })
		pages.Go(func() { followPage(t, browser, home+"changes", "libexample", start+minute) })
		time.Sleep(start)
		watchedCPU = watched.measureCPU(func() { aloneCPU = alone.measureCPU(func() { time.Sleep(minute) }) })
	})

	budget.Overlord.Time(t, "an idle minute with 20 machines, in CPU time (once)", aloneCPU, 25*time.Millisecond)
	budget.Overlord.Bytes(t, "its private memory then", readPrivateMemory(t, alone.tree.Top), 30e6)
	budget.Overlord.Time(t, "that minute with two open pages of the console (once)", watchedCPU, budget.NoGoal)
}

func readPrivateMemory(t *testing.T, n *fleettest.TreeNode) int64 {
	t.Helper()
	p, err := procfs.NewProc(n.PID())
	if err != nil {
		t.Fatal(err)
	}
	status, err := p.NewStatus()
	if err != nil {
		t.Fatal(err)
	}
	return int64(status.RssAnon)
}
