//go:build bench && system

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/wait"
)

func TestBenchConsole(t *testing.T) { measureConsole(t, 1000) }
func TestScaleConsole(t *testing.T) { measureConsole(t, 5000) }

// evaluateTime runs a script that returns milliseconds.
func evaluateTime(b *tab, script string) time.Duration {
	return time.Duration(evaluate[float64](b, script) * float64(time.Millisecond))
}

// measureConsole takes its times in Chromium, on the cores that the overlord and the simulated machines use too.
func measureConsole(t *testing.T, machines int) {
	machines = budget.Size(machines, 100)
	count, rack := budget.FormatCount(machines), machines/10
	state := filepath.Join(t.TempDir(), "overlord")
	_, address := fleettest.StartOverlord(t, state, "127.0.0.1:0")
	fleettest.StartCrowd(t, fleettest.Simulation{
		Overlord: address, State: state, Prefix: "s", Count: machines, Outputs: true, Facts: true,
	})
	wait.Within(t, 3*wait.Patience, "all are connected", func() bool {
		return strings.Contains(runProgram(t, state, "status"), fmt.Sprint(machines, " connected"))
	})
	for i := range 10 {
		members := fmt.Sprintf("s[%04d-%04d]", i*rack+1, (i+1)*rack)
		runProgram(t, state, "group", "set", fmt.Sprint("rack", i), members)
	}
	start := func(flags ...string) string {
		order := []string{"run", "*", "--async", "--yes-count", fmt.Sprint(machines)}
		args := slices.Concat(order, flags, []string{"--", "uname"})
		return strings.TrimSpace(runProgram(t, state, args...))
	}
	job := start()
	b := startBrowser(t)
	b.enter(startProgram(t, []string{"DOMINION_STATE=" + state}, "console").awaitLink())
	b.open("/jobs/" + job)
	b.await("main", "done")

	var slowest time.Duration
	var largest int64
	for _, page := range []string{
		"/", "/machines", "/machines/s0050", "/metrics?target=s0001", "/order?target=*", "/jobs", "/jobs/" + job,
		"/events", "/map", "/audit", "/audit/3", "/joining",
	} {
		const timing = `performance.getEntriesByType("navigation")[0].domComplete`
		took := budget.Repeat(3, func() time.Duration {
			b.open(page)
			return evaluateTime(b, timing)
		})
		const size = `performance.getEntries().filter(e => e.name.includes("/static/") || e.entryType == "navigation")
			.reduce((sum, e) => sum + e.decodedBodySize, 0)`
		name, bytes := strings.Replace(page, job, "JOB", 1), evaluate[int64](b, size)
		t.Logf("%s: %s, %d bytes", name, took, bytes)
		slowest, largest = max(slowest, took), max(largest, bytes)
		if dir := os.Getenv("DOMINION_SCREENSHOTS"); dir != "" {
			file := dir + "/large" + strings.NewReplacer("/", "-", "*", "").Replace(name) + ".png"
			b.saveScreenshot(file, chromedp.FullScreenshot(100))
		}
	}
	budget.Console.Time(t, "load of the slowest page, with "+count+" machines", slowest, 300*time.Millisecond)
	budget.Console.Bytes(t, "the largest page, with styles and scripts", largest, 300e3)

	b.open("/machines?q=has(facts.os)")
	b.awaitThat("all have facts", func() bool { return b.text("main .heading p") == count+" machines" })
	for _, search := range []struct{ kind, format string }{
		{"name", "s00%d"}, {"target", "@rack%d"}, {"condition", "facts.memory_gb * 10 >= %d"},
	} {
		round := 0
		took := budget.Repeat(5, func() time.Duration {
			round++
			return evaluateTime(b, fmt.Sprintf(`new Promise(done => {
				const field = document.querySelector("[name=q]"), began = performance.now();
				field.value = %q;
				new MutationObserver(() => field.defaultValue == field.value && done(performance.now() - began))
					.observe(field, {attributes: true});
				field.dispatchEvent(new Event("input", {bubbles: true}));
			})`, fmt.Sprintf(search.format, round)))
		})
		budget.Console.Time(t, "search by "+search.kind+", from the key to the new rows", took, 100*time.Millisecond)
		b.await("#machines", "s")
	}

	stages := budget.Size(10, 2)
	job = start("--batch", fmt.Sprint(100/stages, "%"), "--confirm")
	b.open("/jobs/" + job)
	b.await("#stages", "waits for confirmation")
	evaluate[bool](b, `window.slow = [0],
		new PerformanceObserver(list => slow.push(...list.getEntries().map(e => e.duration)))
		.observe({type: "long-animation-frame"}), window.gaps = [], (function next(last) {
			requestAnimationFrame(now => (gaps.push(last ? now - last : 0), next(now)));
		})(0), true`)
	for stage := 2; stage <= stages; stage++ {
		b.await("#steering", fmt.Sprint("Resume with stage ", stage))
		runProgram(t, state, "job", "resume", job)
	}
	b.await("main", fmt.Sprintf("all %d stages are over", stages), count+" machines: "+count+" ok")
	longest := evaluateTime(b, "Math.max(...slow, ...gaps)")
	budget.Console.Time(t, "longest frame while a job reaches all machines", longest, 100*time.Millisecond)
}
