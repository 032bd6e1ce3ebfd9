//go:build system

package console

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
)

// The demo opens the browser by a private file, and each page has something to show. With UPDATE_MANUAL the test
// makes the README's picture.
func TestFleetDemoFillsEveryPage(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	b.failOnErrors()
	dir := t.TempDir()
	opener := "#!/bin/sh\ncd " + dir + `; stat -c %a "$1" "${1%/*}" >modes
		cp "$1" copy; echo "$@" >words; mv copy page.html`
	if err := os.WriteFile(dir+"/browser", []byte(opener), 0o755); err != nil {
		t.Fatal(err)
	}
	demo := startProgram(t, []string{"BROWSER=" + dir + "/browser"}, "demo", "--console")
	b.site = strings.Split(demo.awaitLink(), "/enter")[0]
	wait.Until(t, "the browser was started", func() bool { return fleettest.Exists(dir + "/page.html") })
	modes, _ := os.ReadFile(dir + "/modes")
	words, _ := os.ReadFile(dir + "/words")
	if string(modes) != "600\n700\n" || bytes.Contains(words, []byte("localhost")) {
		t.Errorf("the browser got %q, with the modes %q", words, modes)
	}
	b.do(chromedp.Navigate("file://" + dir + "/page.html"))
	b.await("main", "@berlin", "@tokyo", "1 offline", "the demo's rule", "a rollout in three stages", "three steps as")
	b.await("#problems", "tokyo-app04 since", "Show all")
	b.await("#check-agent", "tokyo-app04")
	b.awaitGone("#health", "Checking")
	if os.Getenv("UPDATE_MANUAL") != "" {
		b.do(chromedp.EmulateViewport(1280, 900))
		b.saveScreenshot("../../../docs/daily/console.png", chromedp.CaptureScreenshot())
	}
	b.checkLooks("overview")
	if !evaluate[bool](b, "document.images[0].naturalWidth > 0") {
		t.Error("the icon is broken")
	}
	// The rollout need not be the newest job: the demo's schedule adds one at each full minute.
	job := evaluate[string](b, `[...document.querySelectorAll('li[id^="job-"]')]
		.find(item => item.innerText.includes("a rollout in three stages")).querySelector("a").pathname`)
	state := demo.awaitText(`DOMINION_STATE=(\S+)\s`, 1)
	list := `[{run: [uname]}, {run: 'test $DOMINION_MACHINE != web02'},
		{run: 'sleep 600', timeout: 1h, if: name == "web03"},
		{call: test.ping, always: true}]`
	if err := os.WriteFile(dir+"/steps.yaml", []byte(list), 0o600); err != nil {
		t.Fatal(err)
	}
	steps := strings.TrimSpace(runProgram(t, state, "steps", dir+"/steps.yaml", "web*", "--async", "-q"))
	for _, p := range [][]string{
		{"steps", "/jobs/" + steps, "1. command.run uname", "running", "not run", "skipped"},
		{"machines", "/machines", "26 machines", "tokyo-app04", "offline"},
		{"machine", "/machines/web01", "kernel", "rack", "100.0%\n0", "the demo's rule", "command.run"},
		{"metrics", "/metrics?target=@berlin", "4 machines", "berlin-app01", "highest"},
		{"order", "/order?target=@tokyo", "Targets 4 machines", "Currently offline: tokyo-app04", "--delegate"},
		{"jobs", "/jobs", "test.fail", "failed"},
		{"job", job, "all 3 stages are over", "9 machines", "Linux"},
		{"output", job + "/output?machine=web02", "Linux"},
		{"events", "/events", "the demo's rule"},
		{"inventory", "/inventory?target=web*&section=users", "root", "web["},
		{"changes", "/changes", "Outside Dominion"},
		{"map", "/map", "berlin", "1 offline"},
		{"audit", "/audit", "command.run"},
		{"record", "/audit/3", "These hashes link"},
		{"schedule", "/schedules/look", "every 10s", "3 ok"},
		{"schedules", "/schedules", "look", "heartbeat", "active"},
		{"joining", "/joining", "No pending requests", "n0000"},
		{"error", "/machines/nosuch", "no machine is named"},
	} {
		if p[0] == "record" { // Earlier, its runs could push the expected orders off the first pages.
			runProgram(t, state, "schedule", "set", "look", "web0[1-3]", "--every", "10s", "test.ping")
		}
		b.open(p[1])
		b.await("main", p[2:]...)
		if b.text(".graph") != "" {
			b.awaitThat("a graph has a line", func() bool {
				return len(strings.Fields(evaluate[string](b, `document.querySelector(".line").getAttribute("d")`))) >= 6
			})
		}
		b.checkLooks(p[0])
	}
	runProgram(t, state, "job", "cancel", steps)
	wait.Until(t, "the graphs' jobs have ended with their pages", func() bool {
		return !strings.Contains(runProgram(t, state, "job", "list", "--open"), watchMethod)
	})
	for job := range strings.Lines(runProgram(t, state, "job", "list", "--method", watchMethod, "-o", "jsonl")) {
		if !strings.Contains(job, `"failed":0`) {
			t.Errorf("leaving a page has failed a job: %s", job)
		}
	}
}
