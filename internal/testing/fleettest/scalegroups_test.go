//go:build bench

package fleettest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
)

func TestScaleDynamicGroups(t *testing.T) {
	r := startScaleRig(t)
	for i := range 20 {
		r.run(fmt.Sprintf("group set g%d * --dynamic --where facts.memory_gb>%d", i, 4*i), "")
	}
	measure := func(words, want string) func() time.Duration {
		return func() time.Duration { return r.measureCPU(func() { r.run(words, want) }) }
	}

	const goal, condition = 50 * time.Millisecond, " --where facts.memory_gb>0"
	budget.Groups.Time(t, "CPU of `machines show`", budget.Repeat(5, measure("machines show m0001", "g0")), goal)
	budget.Groups.Time(t, "CPU of `group list`", budget.Repeat(5, measure("group list", "g19")), goal)
	one := budget.Repeat(5, measure("run m0001"+condition+" -- uname", "Linux"))
	budget.Groups.Time(t, "CPU of an order to one machine with `--where`", one, goal)
	r.measureBesideHeartbeats()

	order := fmt.Sprint("run m* --yes-count ", r.machines)
	r.run(order+" -- uname", "6.1.0") // The first order of a session costs more.
	costs := budget.Alternate(3, 2, func(way int) time.Duration {
		return measure(order+[]string{"", condition}[way]+" -- uname", "6.1.0")()
	})
	budget.Groups.Time(t, "CPU of an order to all", costs[0], budget.NoGoal)
	budget.Groups.Number(t, "CPU of that order with a condition, as a multiple", float64(costs[1])/float64(costs[0]), 1.3)
	budget.Groups.Bytes(t, "peak memory", readPeakMemory(t, r.tree.Top.PID()), budget.NoGoal)
}

// measureBesideHeartbeats measures work that lasts so long that the heartbeats cost more. Their cost varies, so it
// reports the totals, and adds the cheaper of two idle periods to each goal.
func (r *scaleRig) measureBesideHeartbeats() {
	t, period := r.t, budget.Size(30*time.Second, time.Second)
	rest := func() { time.Sleep(period) }
	idle := r.measureCPU(rest)
	label := r.measureCPU(func() {
		over := time.After(period)
		r.run("label set m0001 env=a", "")
		r.run("group list", "g19") // It judges the machine again.
		<-over
	})
	idle = min(idle, r.measureCPU(rest))
	budget.Groups.Time(t, "CPU of 30 s when idle", idle, budget.NoGoal)
	budget.Groups.Time(t, "CPU of 30 s with one `label set`; the goal is 1 s more", label, idle+time.Second)

	r.useConsole(func(browser *http.Client, home string, _ int) {
		fetchPage(t, browser, home)
		cost := r.measureCPU(func() { followPage(t, browser, home, "g0", period) })
		budget.Groups.Time(t, "CPU of 30 s with an open console; the goal is 5 % of a core more", cost, idle+period/20)
	})
}

func (r *scaleRig) measureCPU(work func()) time.Duration {
	before := fleettest.CPU(r.t, r.tree.Top.PID())
	work()
	return fleettest.CPU(r.t, r.tree.Top.PID()) - before
}

// followPage reads the updates of a page, as an open tab does.
func followPage(t *testing.T, browser *http.Client, address, want string, duration time.Duration) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), duration)
	defer stop()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	req.Header.Set("Accept", "text/event-stream")
	resp, err := browser.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	if updates, _ := io.ReadAll(resp.Body); ctx.Err() == nil || !strings.Contains(string(updates), want) {
		t.Errorf("the page has stopped, or lacks %q: %.2000s", want, updates)
	}
}

func readPeakMemory(t *testing.T, pid int) (bytes int64) {
	t.Helper()
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(peak, &bytes); err != nil {
		t.Fatal(err)
	}
	return bytes << 10
}
