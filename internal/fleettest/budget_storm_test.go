//go:build bench

package fleettest_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"dominion/client"
	"dominion/internal/fleettest"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/program"
)

// largestCrowd keeps an overlord and its crowd below 20,000 open files each.
const largestCrowd = 19_000

// startLargeTree starts overlords that wait long enough for large crowds. Only the test binary can write profiles.
func startLargeTree(t *testing.T, levels ...int) *fleettest.Tree {
	t.Helper()
	cfg := fleettest.TreeConfig{Levels: levels, Patience: 10 * time.Minute}
	if os.Getenv("DOMINION_CPUPROFILE")+os.Getenv("DOMINION_MEMPROFILE") == "" {
		cfg.Binary = program.Today(t)
	}
	return fleettest.NewTree(t, cfg)
}

// restartInStorm kills an overlord, starts it 2 s later, and returns the time from then until it has all its sessions.
func restartInStorm(n *fleettest.TreeNode, sessions int) time.Duration {
	n.Kill()
	time.Sleep(2 * time.Second)
	n.Up()
	defer (&rig{overlord: n.Process()}).profiled()()
	began := time.Now()
	n.AwaitSessions(sessions)
	return time.Since(began)
}

// measureIdle returns an overlord's CPU in a second, and its memory, after it had time to settle.
func measureIdle(t *testing.T, n *fleettest.TreeNode) (cpu time.Duration, megabytes float64) {
	t.Helper()
	const seconds = 30 // Two rounds of heartbeats.
	time.Sleep(20 * time.Second)
	before := fleettest.CPU(t, n.PID())
	time.Sleep(seconds * time.Second)
	return (fleettest.CPU(t, n.PID()) - before) / seconds, float64(fleettest.RSS(t, n.PID())) / 1e6
}

func readMetric(t *testing.T, n *fleettest.TreeNode, name string) float64 {
	t.Helper()
	socket := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(n.State, client.Socket))
	}}
	page := fetchPage(t, &http.Client{Transport: socket}, "http://overlord/metrics")
	line := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(page)
	if line == nil {
		t.Fatalf("the overlord has no metric %s", name)
	}
	value, err := strconv.ParseFloat(line[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func fetchPage(t *testing.T, c *http.Client, url string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("GET %s: %s, %v: %.500s", url, resp.Status, err, page)
	}
	return string(page)
}

func TestBudgetsStorm(t *testing.T) {
	small := startLargeTree(t)
	crowd := small.Crowd(largestCrowd / 10)
	var times []time.Duration
	for range 3 {
		times = append(times, restartInStorm(small.Top, largestCrowd/10))
	}
	crowd.Kill()
	small.Top.Kill()

	large := startLargeTree(t)
	began := time.Now()
	crowd = large.Crowd(largestCrowd)
	t.Logf("the first connections took %.1f s", time.Since(began).Seconds())
	time.Sleep(2 * time.Second) // The store must know all machines, as it does in a real fleet.
	before := fleettest.CPU(t, crowd.PID())
	took := restartInStorm(large.Top, largestCrowd)
	fmt.Printf("budget: back after kill -9: 1,900 machines in %.1f s; 19,000 in %.1f s, with %.1f s of the overlord's CPU and %.1f s of theirs\n",
		median(times).Seconds(), took.Seconds(), fleettest.CPU(t, large.Top.PID()).Seconds(), (fleettest.CPU(t, crowd.PID()) - before).Seconds())
	budget.CheckMissed(t, "19,000 machines back, against 1,900", took.Seconds()/median(times).Seconds(), 12, 29, "×")
	cpu, megabytes := measureIdle(t, large.Top)
	budget.Check(t, "CPU in a second of an idle overlord with 19,000 machines", us(cpu)/1e3, 70, "ms")
	budget.CheckMissed(t, "memory of that overlord", megabytes, 450, 489, "MB")
	if os.Getenv("DOMINION_MEMPROFILE") != "" {
		large.Top.Signal(syscall.SIGUSR1)
		time.Sleep(5 * time.Second) // The other process writes the profile.
		t.Log(large.Top.Said())
	}
	wasted := readMetric(t, large.Top, "dominion_handshakes_answered_total") - largestCrowd
	budget.CheckMissed(t, "handshakes of that storm that were computed in vain", 100*wasted/largestCrowd, 1, 9, "%")
}
