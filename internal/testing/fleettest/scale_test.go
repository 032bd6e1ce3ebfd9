//go:build bench

package fleettest_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/program"
)

// scaleRig reports what the work on a large fleet costs. It has no goals; the manual's sizing comes from it.
type scaleRig struct {
	t        *testing.T
	tree     *fleettest.Tree
	machines int
	flags    string // They make a command reach all machines.
}

func TestScaleOneOverlord(t *testing.T) {
	r := startScaleRig(t)
	r.measureWork()
	r.measureRestart("all are back after `kill -9`", r.tree.Top, largestCrowd)
}

func TestScaleThroughSubOverlords(t *testing.T) {
	subs := budget.Size(5, 2)
	r := startScaleRig(t, subs)
	r.flags = " --delegate"
	r.measure("`map build`", 1, func() int64 { return r.run("map build", "") })
	r.measureWork()
	r.measureRestart("`kill -9` of the top", r.tree.Top, subs)
	r.measureRestart("`kill -9` of a sub-overlord", r.tree.Lowest()[0], largestCrowd)
	r.run("ping *"+r.flags, "alive")
}

// startScaleRig gives each of the lowest overlords a crowd, and returns when they have the facts of all machines.
func startScaleRig(t *testing.T, levels ...int) *scaleRig {
	t.Helper()
	r := &scaleRig{t: t, tree: startLargeTree(t, levels...)}
	for _, n := range r.tree.Lowest() {
		crowd := n.Simulation(r.machines, largestCrowd)
		crowd.Outputs, crowd.Facts = true, true
		startEnrolledCrowd(t, n, crowd)
		r.machines += largestCrowd
	}
	for _, n := range r.tree.Lowest() {
		for began := time.Now(); countWithFacts(t, n) < largestCrowd; time.Sleep(5 * time.Second) {
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("%s has the facts of only %d machines", n.Name, countWithFacts(t, n))
			}
		}
	}
	return r
}

func countWithFacts(t *testing.T, n *fleettest.TreeNode) int {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program.Today(t),
		"minions", "--where", "has(facts.os)", "--fields", "name", "-o", "csv")
	cmd.Env = []string{"HOME=" + t.TempDir(), "DOMINION_STATE=" + n.State}
	out, _ := cmd.Output() // It fails while no machine has facts.
	return strings.Count(string(out), "\n") - 1
}

func (r *scaleRig) measureWork() {
	all := fmt.Sprint(r.machines)
	order := "run m* --yes-count " + all + r.flags
	r.measure("idle, just after all have sent their facts", 1, func() int64 {
		time.Sleep(budget.Size(30*time.Second, 0))
		return 0
	})
	measureCommand := func(name, words, want string, rounds int) {
		r.measure(name, rounds, func() int64 { return r.run(words, want) })
	}

	// The lists come first. On a slow host, an order can starve the simulated machines until their sessions break.
	measureCommand("`status`", "status"+r.flags, fmt.Sprintf("%d connected", r.machines+len(r.tree.Top.Below)), 3)
	r.useConsole(r.measureConsole)
	measureCommand("`machines`", "machines"+r.flags, fmt.Sprintf("m%04d", r.machines), 3)

	measureCommand("order", order+" -- uname", "6.1.0", 3)
	measureCommand("order with a condition", order+" --where facts.memory_gb>0 -- uname", "6.1.0", 3)
	measureCommand("rollout in 10 stages", order+" --batch 10% -- uname", "6.1.0", 1)
}

func (r *scaleRig) command(words string) *exec.Cmd {
	cmd := exec.CommandContext(r.t.Context(), program.Today(r.t), strings.Fields(words)...)
	cmd.Env = []string{"HOME=" + r.tree.Dir, "DOMINION_STATE=" + r.tree.Top.State}
	return cmd
}

// run runs a command that must succeed and print want. It returns the bytes of memory that the command needed.
func (r *scaleRig) run(words, want string) int64 {
	r.t.Helper()
	cmd := r.command(words)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(strings.ReplaceAll(string(out), ",", ""), want) {
		r.t.Errorf("%s: %v; want %q in: %.1000s", words, err, want, out)
	}
	return cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10
}

// measure reports the median time of some rounds, the mean CPU, and the memory after them.
func (r *scaleRig) measure(name string, rounds int, work func() (memory int64)) {
	top, subs := r.readCPU()
	var times []time.Duration
	var memory int64
	for range rounds {
		budget.ResetPeakMemory(r.t)
		began := time.Now()
		memory = max(memory, work())
		times = append(times, time.Since(began))
	}
	topAfter, subsAfter := r.readCPU()
	r.report(name, budget.Median(times),
		(topAfter-top)/time.Duration(rounds), (subsAfter-subs)/time.Duration(rounds), memory)
}

func (r *scaleRig) measureRestart(name string, n *fleettest.TreeNode, sessions int) {
	top, subs := r.readCPU()
	if n == r.tree.Top { // The new process counts from zero.
		top = 0
	} else {
		subs -= fleettest.CPU(r.t, n.PID())
	}
	took := restartInStorm(r.t, n, sessions)
	topAfter, subsAfter := r.readCPU()
	r.report(name, took, topAfter-top, subsAfter-subs, 0)
}

func (r *scaleRig) readCPU() (top, subs time.Duration) {
	for _, n := range r.tree.Top.Below {
		subs += fleettest.CPU(r.t, n.PID())
	}
	return fleettest.CPU(r.t, r.tree.Top.PID()), subs
}

func (r *scaleRig) report(name string, took, top, subs time.Duration, commandMemory int64) {
	topMemory := fleettest.RSS(r.t, r.tree.Top.PID())
	cells := []string{name, budget.FormatTime(took), budget.FormatTime(top), budget.FormatBytes(topMemory)}
	if len(r.tree.Top.Below) == 0 {
		budget.LargeFleet.Row(r.t, cells...)
		return
	}

	var largest int64
	for _, n := range r.tree.Top.Below {
		largest = max(largest, fleettest.RSS(r.t, n.PID()))
	}
	budget.LargeTree.Row(r.t, append(cells, budget.FormatTime(subs), budget.FormatBytes(largest))...)
	if commandMemory > 0 {
		what := fmt.Sprintf("memory on your computer with %s: %s", formatMachines(r.machines), name)
		budget.Console.Bytes(r.t, what, commandMemory, budget.NoGoal)
	}
}

// useConsole runs a console for as long as use takes. The browser is signed in, and home is the first page.
func (r *scaleRig) useConsole(use func(browser *http.Client, home string, pid int)) {
	cmd := r.command("console --read-only --no-browser")
	out, err := cmd.StdoutPipe()
	if err != nil {
		r.t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	words := bufio.NewScanner(out)
	for words.Split(bufio.ScanWords); words.Scan() && !strings.HasPrefix(words.Text(), "http://"); {
	}
	link, err := url.Parse(words.Text())
	if err != nil || link.Port() == "" {
		r.t.Fatalf("the console printed no link: %v", err)
	}
	jar, _ := cookiejar.New(nil) // It never fails.
	browser := &http.Client{Jar: jar, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", "127.0.0.1:"+link.Port())
		},
	}}
	fetchPage(r.t, browser, link.String())
	use(browser, "http://"+link.Host+"/", cmd.Process.Pid)
}

// measureConsole times the first page of a console that has just started, without a browser.
func (r *scaleRig) measureConsole(browser *http.Client, home string, pid int) {
	r.measure("the console's first page", 1, func() int64 {
		want := fmt.Sprint(r.machines + len(r.tree.Top.Below))
		page := fetchPage(r.t, browser, home)
		if !strings.Contains(strings.ReplaceAll(page, ",", ""), want) {
			r.t.Errorf("the page does not count %s machines: %.4000s", want, page)
		}
		return fleettest.RSS(r.t, pid)
	})
}
