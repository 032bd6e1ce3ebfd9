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

// groupsRig measures the CPU that work costs an overlord beyond that of its heartbeats.
type groupsRig struct {
	*scaleRig
	idleShare float64 // idleShare is the part of a core that the overlord uses without any work.
}

func TestScaleDynamicGroups(t *testing.T) {
	r := &groupsRig{scaleRig: startScaleRig(t)}
	window := budget.Size(30*time.Second, time.Second)
	r.idleShare = float64(r.measureCPU(func() { time.Sleep(window) })) / float64(window)
	budget.Groups.Number(t, "percent of a core when idle; the other rows are without it", 100*r.idleShare, budget.NoGoal)

	for i := range 20 {
		r.run(fmt.Sprintf("group set g%d * --dynamic --where facts.memory_gb>%d", i, 4*i), "")
	}
	r.awaitQuiet()

	label := r.measureCPU(func() {
		r.run("label set m0001 env=a", "")
		r.awaitQuiet()
	})
	budget.Groups.Time(t, "CPU of one `label set`, with all that follows it", label, time.Second)

	const goal = 50 * time.Millisecond
	budget.Groups.Time(t, "CPU of the next `group list`", r.measureCPU(func() { r.run("group list", "g19") }), goal)
	budget.Groups.Time(t, "CPU of `machines show`", r.measureCommand("machines show m0001", "g0"), goal)
	budget.Groups.Time(t, "CPU of `group list`", r.measureCommand("group list", "g19"), goal)
	const condition = " --where facts.memory_gb>0"
	one := r.measureCommand("run m0001"+condition+" -- uname", "Linux")
	budget.Groups.Time(t, "CPU of an order to one machine with `--where`", one, goal)

	r.useConsole(func(browser *http.Client, home string, _ int) {
		fetchPage(t, browser, home)
		share := float64(r.measureCPU(func() { followPage(t, browser, home, window) })) / float64(window)
		budget.Groups.Number(t, "percent of a core for an open console", 100*share, 5)
	})

	order := fmt.Sprint("run m* --yes-count ", r.machines)
	plain, judged := r.measureCommand(order+" -- uname", "6.1.0"), r.measureCommand(order+condition+" -- uname", "6.1.0")
	budget.Groups.Time(t, "CPU of an order to all", plain, budget.NoGoal)
	budget.Groups.Number(t, "CPU of that order with a condition, as a multiple", float64(judged)/float64(plain), 1.3)
	budget.Groups.Bytes(t, "peak memory", readPeakMemory(t, r.tree.Top.PID()), budget.NoGoal)
}

func (r *groupsRig) measureCPU(work func()) time.Duration {
	before, began := fleettest.CPU(r.t, r.tree.Top.PID()), time.Now()
	work()
	idle := time.Duration(r.idleShare * float64(time.Since(began)))
	return max(0, fleettest.CPU(r.t, r.tree.Top.PID())-before-idle)
}

// awaitQuiet returns when the overlord has been nearly idle for 40 s, which is longer than its pauses between rounds.
func (r *groupsRig) awaitQuiet() {
	step := budget.Size(5*time.Second, time.Millisecond)
	for quiet := 0; quiet < 8; {
		quiet++
		if r.measureCPU(func() { time.Sleep(step) }) > 750*time.Millisecond {
			quiet = 0
		}
	}
}

// measureCommand returns the median of five rounds, or of fewer if they are slow.
func (r *groupsRig) measureCommand(words, want string) time.Duration {
	var costs []time.Duration
	for began := time.Now(); len(costs) < 5 && time.Since(began) < 20*time.Second; {
		costs = append(costs, r.measureCPU(func() { r.run(words, want) }))
	}
	return budget.Median(costs)
}

// followPage reads the updates of a page, as an open tab does.
func followPage(t *testing.T, browser *http.Client, address string, duration time.Duration) {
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

	if updates, _ := io.ReadAll(resp.Body); ctx.Err() == nil || !strings.Contains(string(updates), "g0") {
		t.Errorf("the page has stopped, or lacks the groups: %.2000s", updates)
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
