//go:build bench && system

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"dominion/internal/fleettest"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/wait"
)

func medianOf(n int, measure func(i int) float64) float64 {
	all := make([]float64, n)
	for i := range all {
		all[i] = measure(i)
	}
	slices.Sort(all)
	return all[n/2]
}

// Times are those of Chromium, on the cores that the overlord and the simulated machines use too.
func TestBudgetsConsole(t *testing.T) {
	const machines = 5000
	state := filepath.Join(t.TempDir(), "overlord")
	_, address := fleettest.StartOverlord(t, state, "127.0.0.1:0")
	fleettest.StartCrowd(t, fleettest.Simulation{
		Overlord: address, State: state, Prefix: "s", Count: machines, Outputs: true, Facts: true,
	})
	wait.Within(t, 3*wait.Patience, "all are connected", func() bool {
		return strings.Contains(runProgram(t, state, "status"), "5000 connected")
	})
	for i := range 10 {
		runProgram(t, state, "group", "set", fmt.Sprint("rack", i), fmt.Sprintf("s[%04d-%04d]", i*500+1, i*500+500))
	}
	start := func(flags ...string) string {
		args := slices.Concat([]string{"run", "*", "--async", "--yes-count", "5000"}, flags, []string{"--", "uname"})
		return strings.TrimSpace(runProgram(t, state, args...))
	}
	job := start()
	b := startBrowser(t)
	b.enter(startProgram(t, []string{"DOMINION_STATE=" + state}, "console").awaitLink())
	b.open("/jobs/" + job)
	b.await("main", "done")
	for _, page := range []string{
		"/", "/machines", "/machines/s2500", "/metrics?target=s0001", "/order?target=*", "/jobs", "/jobs/" + job, "/events",
		"/map", "/audit", "/audit/3", "/joining",
	} {
		const timing = `performance.getEntriesByType("navigation")[0].domComplete`
		took := medianOf(7, func(int) float64 { b.open(page); return evaluate[float64](b, timing) })
		name := strings.Replace(page, job, "JOB", 1)
		budget.CheckTime(t, "console: load of "+name, took, 300, 0, "ms")
		const size = `performance.getEntries().filter(e => e.name.includes("/static/") || e.entryType == "navigation")
			.reduce((sum, e) => sum + e.decodedBodySize, 0)`
		budget.Check(t, "console: size of "+name+", with styles and scripts", evaluate[float64](b, size)/1000, 300, "KB")
		if dir := os.Getenv("DOMINION_SCREENSHOTS"); dir != "" {
			file := dir + "/large" + strings.NewReplacer("/", "-", "*", "").Replace(name) + ".png"
			b.saveScreenshot(file, chromedp.FullScreenshot(100))
		}
	}
	b.open("/machines?q=has(facts.os)")
	b.awaitThat("all have facts", func() bool { return b.text("main .heading p") == "5,000 machines" })
	for kind, format := range map[string]string{"name": "s%d00", "target": "@rack%d", "condition": "facts.memory_gb * 10 >= %d"} {
		budget.CheckTime(t, "console: search by "+kind+", from the key to the new rows", medianOf(5, func(i int) float64 {
			return evaluate[float64](b, fmt.Sprintf(`new Promise(done => {
				const field = document.querySelector("[name=q]"), began = performance.now();
				field.value = %q;
				new MutationObserver(() => field.defaultValue == field.value && done(performance.now() - began))
					.observe(field, {attributes: true});
				field.dispatchEvent(new Event("input", {bubbles: true}));
			})`, fmt.Sprintf(format, i+1)))
		}), 100, 0, "ms")
		b.await("#machines", "s")
	}
	job = start("--batch", "5%", "--confirm")
	b.open("/jobs/" + job)
	b.await("#stages", "waits for confirmation")
	evaluate[bool](b, `window.slow = [0],
		new PerformanceObserver(list => slow.push(...list.getEntries().map(e => e.duration)))
		.observe({type: "long-animation-frame"}), window.gaps = [], (function next(last) {
			requestAnimationFrame(now => (gaps.push(last ? now - last : 0), next(now)));
		})(0), true`)
	for stage := 2; stage <= 20; stage++ {
		b.await("#steering", fmt.Sprint("Resume with stage ", stage))
		runProgram(t, state, "job", "resume", job)
	}
	b.await("main", "all 20 stages are over", "5,000 of 5,000")
	longest := evaluate[float64](b, "Math.max(...slow, ...gaps)")
	budget.Check(t, "console: longest frame while a job reaches all", longest, 100, "ms")
}
