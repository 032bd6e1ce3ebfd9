//go:build system

package console

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dominion/client"
	"dominion/internal/front/admin"
	"dominion/internal/machine/probe"
	"dominion/internal/minion"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	rt "dominion/internal/trust/roster/rostertest"
)

// orderScene is a fleet of m1 to m3 with its console in a browser. The page asks for confirmations.
type orderScene struct {
	*tab
	fleet *fleettest.Fleet
	dir   string // A machine's nginx has failed while this directory has the file broken-MACHINE.
}

// The names of the test and its subtests are a part of the overlord's socket, so they are short.
func TestFleetBrowserOrders(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	b.failOnErrors()
	for name, play := range map[string]func(orderScene){
		"PausedAndCancelledRolloutSaysSo":     playPauseAndCancel,
		"MaintenanceIsNamedBeforeAndAfter":    playOrderInMaintenance,
		"RerunLeavesOutTheUncheckedMachine":   playCancelBeforeCheck,
		"FailedServiceStopsARollout":          playFailedService,
		"EditHidesPreviewAndDiff":             playEditAfterPreview,
		"FormSurvivesBack":                    playBackToForm,
		"EmptyFileIsWrittenAndWrittenAgain":   playEmptyFile,
		"PlainTextFindsJobsAndRecords":        playPlainSearch,
		"EventLeadsToARunThatIsNotComplete":   playOpenRun,
		"SuccessfulRunsAreFolded":             playFoldedRuns,
		"MachineWithRosterCountsTheApprovals": playCountedApproval,
		"ApprovesWhatItShows":                 playApproval,
	} {
		t.Run(name, func(t *testing.T) {
			s := orderScene{tab: b.in(t), fleet: fleettest.Start(t, newConfigWithoutHooks(t)), dir: t.TempDir()}
			for _, machine := range []string{"m1", "m2", "m3"} {
				startProbedAgent(t, s.fleet, minion.Config{Name: machine}, func(context.Context) probe.Report {
					nginx := probe.Service{Name: "nginx.service", IsFailed: fleettest.Exists(s.dir + "/broken-" + machine)}
					return probe.Report{Outcome: probe.Checked, Services: []probe.Service{nginx}}
				})
			}
			s.fleet.Await(3)
			s.enter(startConsole(t, Options{Conn: s.fleet.Conn}).NewLink())
			play(s)
		})
	}
}

func (s orderScene) run(args ...string) string {
	return strings.TrimSpace(runProgram(s.t, s.fleet.State, args...))
}

// confirm presses a button, and says yes to the page's question.
func (s orderScene) confirm(button string) {
	s.t.Helper()
	s.press(button)
	s.press("#ask[open] .danger")
}

func (s orderScene) tick(box string) {
	s.t.Helper()
	s.focus(box)
	s.typeKeys(" ")
}

func (s orderScene) readField(name string) string {
	return evaluate[string](s.tab, `document.querySelector('[name="`+name+`"]').value`)
}

// checkWords fails if a page has another word for offline, or if a narrow window breaks a word of a cell.
func (s orderScene) checkWords(name string) {
	s.t.Helper()
	if word := regexp.MustCompile(`\b(away|lost|silent)\b`).FindString(s.text("main")); word != "" {
		s.t.Errorf("%s says %q:\n%s", name, word, s.text("main"))
	}
	s.do(chromedp.EmulateViewport(400, 900))
	broken := evaluate[[]string](s.tab, `[...document.querySelectorAll("main :is(td, th, li, dt)")].flatMap(cell => {
		const texts = document.createTreeWalker(cell, NodeFilter.SHOW_TEXT), found = [];
		while (texts.nextNode()) for (const word of texts.currentNode.data.matchAll(/(?<!\S)\w{2,20}(?!\S)/g)) {
			const range = new Range();
			range.setStart(texts.currentNode, word.index);
			range.setEnd(texts.currentNode, word.index + word[0].length);
			if (range.getClientRects().length > 1) found.push(word[0]);
		}
		return found;
	})`)
	if len(broken) > 0 {
		s.t.Errorf("%s breaks the words %q", name, broken)
	}
	s.checkLooks(name)
}

func playPauseAndCancel(s orderScene) {
	id := s.run("run", "m*", "--async", "--batch", "1", "--timeout", "10m", "--shell", "--",
		"echo begun; until [ -e "+s.dir+"/gate ]; do sleep 0.1; done")
	s.open("/jobs/" + id)
	s.await("#running", "begun")
	s.press("#pause button")
	s.await("main .heading .state", "paused")
	s.await("#stages", "paused by", "stage 1 of 3")
	s.checkWords("paused")
	if shown := s.run("job", "show", id); !strings.Contains(shown, "paused by") {
		s.t.Errorf("job show does not tell of the pause:\n%s", shown)
	}
	s.open("/jobs")
	s.await("#job-"+id, "paused")

	os.WriteFile(s.dir+"/gate", nil, 0o644)
	s.open("/jobs/" + id)
	s.await("#stages", "stage 1 of 3 is over")
	s.confirm("#cancel button")
	const want = "cancelled in stage 1 of 3; not reached: m[2,3]"
	s.await("#stages", want)
	s.checkWords("cancelled")
	if shown := s.run("job", "show", id); !strings.Contains(shown, want) {
		s.t.Errorf("job show lacks %q:\n%s", want, shown)
	}
}

func playOrderInMaintenance(s orderScene) {
	maintainer := rt.Must(admin.NewMaintainer(s.t.Context(), s.fleet.Conn))
	rt.Must(maintainer.Begin(s.t.Context(), []string{"m2"}, time.Time{}, time.Hour, "new disk"))
	s.open("/order?target=m*")
	s.fill(`[name="arg.script"]`, "true")
	s.await("#preview", "script=true", "Targets 2 machines", "left out m2", "maintenance")
	s.checkWords("order-maintenance")
	s.confirm("#send")
	s.await("#progress", "2 ok", "Left out, in maintenance: m2")
	s.checkWords("job-maintenance")
	s.run("maintenance", "remove", "m2")
	s.press("#rerun")
	s.await("#preview", "Targets 1 machine", "call m2 ")
}

// The first machine has run the change when the rollout is cancelled. Neither kind of rerun may run it there again.
func playCancelBeforeCheck(s orderScene) {
	for _, way := range []string{"button", "command"} {
		script := "echo $DOMINION_MACHINE >>" + filepath.Join(s.dir, way)
		s.open("/order?target=m*")
		s.fill(`[name="arg.script"]`, script)
		s.press("details:has([name=batch]) summary")
		s.fill("[name=batch]", "1")
		s.fill("[name=healthy-for]", "1h")
		s.await("#preview", "In 3 stages", "--healthy-for 1h")
		s.confirm("#send")
		s.await("#stages", "its health is checked at")
		id := path.Base(evaluate[string](s.tab, "location.pathname"))
		s.confirm("#cancel button")
		s.await("#stages", "cancelled in stage 1 of 3; not reached: m[2,3]")

		if way == "command" {
			s.run("job", "rerun", id, "--batch", "1", "--no-health-check", "--", script)
		} else {
			s.press("#rerun")
			s.await("main", "The target excludes m1", "Targets 2 machines")
			s.fill("[name=healthy-for]", "")
			s.tick("[name=no-health-check]")
			s.await("#preview", "--no-health-check")
			s.checkWords("rerun")
			s.confirm("#send")
			s.await("#progress", "2 ok")
		}
		if ran, _ := os.ReadFile(filepath.Join(s.dir, way)); string(ran) != "m1\nm2\nm3\n" {
			s.t.Errorf("with the %s, the change has run on %q", way, ran)
		}
	}
}

func playFailedService(s orderScene) {
	s.open("/order?target=m*")
	s.fill(`[name="arg.script"]`, "touch "+s.dir+"/broken-$DOMINION_MACHINE")
	s.press("details:has([name=batch]) summary")
	s.fill("[name=batch]", "1")
	s.fill("[name=healthy-for]", "1s")
	s.await("#preview", "--healthy-for 1s")
	s.confirm("#send")
	s.await("main", "stopped in stage 1 of 3", "nginx.service", "Skipped 2")
	s.checkWords("unhealthy")

	s.press("#rerun")
	s.await("main", "The target excludes m1", "Targets 2 machines")
	s.confirm("#send")
	s.await("#result", "failed the health check again", "nginx.service")
	if fleettest.Exists(s.dir + "/broken-m2") {
		s.t.Error("the change has reached a second machine")
	}
}

func playEditAfterPreview(s orderScene) {
	os.Chmod(filepath.Dir(s.dir), 0o755) // A closed file gets no diff.
	os.WriteFile(s.dir+"/motd", []byte("old\n"), 0o644)
	s.open("/order?target=m1&method=file.write")
	s.fill(`[name="arg.path"]`, s.dir+"/motd")
	s.fill(`[name="arg.content"]`, "new\n")
	s.await("#preview", "content='@FILE'")
	s.press("#dry")
	s.await("#dry-run .added", "+new")

	// The script reads the page before the console can answer.
	const edit = `(e => {
		e.value = "m2";
		e.dispatchEvent(new Event("input", {bubbles: true}));
		return document.querySelector(".side").innerText;
	})(document.querySelector("[name=target]"))`
	if shown := evaluate[string](s.tab, edit); strings.Contains(shown, "m1") || strings.Contains(shown, "+new") {
		s.t.Errorf("after an edit, the page still shows:\n%s", shown)
	}
	s.await("#preview", "call m2 ")

	evaluate[bool](s.tab, `document.querySelector("#dry").click(), `+strings.Replace(edit, "m2", "m3", 1)+", true")
	s.await("#preview", "call m3 ")
	if shown := s.text("#dry-run"); shown != "" {
		s.t.Errorf("an edit during the dry run leaves its answer:\n%s", shown)
	}
}

func playBackToForm(s orderScene) {
	s.open("/order")
	s.fill("[name=target]", "m[1,2]")
	s.choose("[name=method]", "file.write")
	s.fill(`[name="arg.path"]`, "/etc/motd")
	s.fill(`[name="arg.content"]`, "hunter2")
	s.press("details:has([name=batch]) summary")
	s.fill("[name=batch]", "1")
	s.tick("[name=no-health-check]")
	s.await("#preview", "path=/etc/motd", "--no-health-check")
	s.press(`nav a[href="/jobs"]`)
	s.await("h1", "Jobs")
	evaluate[bool](s.tab, "history.back(), true")
	s.await("main", "New order", "Targets 2 machines", "path=/etc/motd", "--batch 1", "--no-health-check")

	s.do(chromedp.Reload())
	s.await("main", "Fill in again: content.", "--no-health-check")
	if got := s.readField("arg.path") + s.readField("arg.content"); got != "/etc/motd" {
		s.t.Errorf("the arguments are %q; want the path, and no secret", got)
	}
	s.open("/order")
	if got := s.readField("target"); got != "" {
		s.t.Errorf("a new form has the target %q", got)
	}
}

func playEmptyFile(s orderScene) {
	file := s.dir + "/file"
	s.open("/order?target=m1&method=file.write")
	s.fill(`[name="arg.path"]`, file)
	s.await("#preview", "path=", "fill in the field content")
	s.tick(`[name="empty.content"]`)
	for range 2 {
		os.WriteFile(file, []byte("old"), 0o644)
		s.await("#preview", "Targets 1 machine", "content=")
		s.checkLooks("empty-file")
		s.confirm("#send")
		s.await("main", "1 ok", "changed: true", "Run again")
		if got, err := os.ReadFile(file); err != nil || len(got) > 0 {
			s.t.Errorf("the file has %q, %v", got, err)
		}
		s.press("#rerun")
		s.await("main", "That job succeeded on every machine")
	}
}

func playPlainSearch(s orderScene) {
	const script = `echo "it's (1+1)" | grep -c '[a-z]*'`
	wanted := s.run("run", "m1", "--async", "--shell", "--", script)
	other := s.run("call", "m2", "file.stat", "--async", "/etc/passwd")
	s.run("job", "watch", wanted)
	s.run("job", "watch", other)
	short := wanted[len(wanted)-8:]
	for text, want := range map[string][]string{
		script: {wanted}, short: {wanted}, wanted: {wanted}, "m2": {other}, "local/root": {other, wanted},
		"dominion run m1 --shell -- " + script: {wanted}, "dominion call m2 file.stat /etc/passwd --async": {other},
		"echo.*": nil,
	} {
		for page, links := range map[string]string{"/jobs": ".list a", "/audit?action=order": "#records td a"} {
			s.open(page)
			s.fill("[name=q]", text)
			s.typeKeys(kb.Enter)
			s.awaitThat(page+" finds "+text, func() bool {
				const list = `[...document.querySelectorAll("%s")].map(a => a.pathname.slice(6)).join()`
				got, _ := try[string](s.tab, strings.Replace(list, "%s", links, 1))
				hasAnswered := !strings.HasSuffix(s.text(".command code"), "list --hide-ok-runs") &&
					!strings.HasSuffix(s.text(".command code"), "list --action order")
				return hasAnswered && got == strings.Join(want, ",")
			})
		}
	}
	s.open("/jobs?q=" + url.QueryEscape(script))
	s.checkWords("jobs-search")
	s.open("/audit?q=" + short)
	s.await("#records", "order", "results", "closed")
}

func (s orderScene) setSchedule(name, machines, method string, args any) {
	s.t.Helper()
	list := rt.Must(s.fleet.Conn.OneStep(s.t.Context(), method, args, 0))
	c := rt.Must(s.fleet.Conn.Target(machines, client.Options{}))
	rt.Must(c.SetSchedule(s.t.Context(), name, client.ScheduleTimes{Every: 10 * time.Second}, list))
}

func playOpenRun(s orderScene) {
	offline := s.fleet.Enrol("m4", minion.Config{})
	s.fleet.Await(4)
	offline.Stop()
	s.fleet.Until("m4 is offline", func() bool { return s.fleet.Connected() == 3 })
	script := "if [ -e " + s.dir + "/full ]; then echo disk $((6*7)) is full; exit 1; fi"
	s.setSchedule("backup", "m[1,4]", "command.shell", map[string]any{"script": script})
	s.open("/schedules/backup")
	s.await("#runs", "1 ok, 1 pending") // A run right after the signature may await no machine.
	os.WriteFile(s.dir+"/full", nil, 0o644)
	s.open("/events")
	s.await("main", "schedule-backup", "Show the run")
	s.checkWords("events-run")
	s.press(`.list a[href="/machines/m1"]`)
	s.await("h1", "m1")
	s.open("/events")
	s.press(`.list a[href="/schedules/backup"]`)
	s.await("#runs", "failed")
	s.checkWords("schedule-run")
	s.open("/events")
	s.press(`.list a[href^="/jobs/"]`)
	s.await("main", "disk 42 is full", "1 failed, 1 pending", "waiting for m4")
	s.checkWords("open-run")
	s.open(evaluate[string](s.tab, "location.pathname") + "/output?machine=m1")
	s.await("main", "disk 42 is full")

	if _, err := overlordtest.Ask(s.t, s.fleet.Conn, "m4", "test.ping", nil); err != nil {
		s.t.Fatal(err)
	}
	s.open("/audit")
	s.await("#records", "m4 offline")
	s.checkWords("audit-offline")
	s.open("/jobs?q=test.ping")
	s.press(".list a")
	s.await("#answers", "offline")
	s.checkWords("job-offline")
}

func playFoldedRuns(s orderScene) {
	s.run("call", "m1", "test.ping", "--comment", "by hand")
	s.setSchedule("look", "m1", "test.ping", struct{}{})
	s.open("/jobs")
	s.await("#runs", "successful scheduled run")
	if listed := s.text(".list li:has(.done)"); !strings.Contains(listed, "by hand") || strings.Contains(listed, "schedule look") {
		s.t.Errorf("the page lists:\n%s", listed)
	}
	s.checkWords("jobs-folded")
	s.press("#runs a")
	s.await(".list", "schedule look", "by hand")
	s.press(".list a")
	s.press("#rerun")
	s.await("main", "dominion schedule run look m1")
	s.checkLooks("rerun-steps")
}

// The machine has the roster, so the order runs only if the machine itself accepts the approval.
func playCountedApproval(s orderScene) {
	f, file := s.fleet, s.dir+"/written"
	version := rt.First(f.Pin, "{teams: ops, methods: '*', targets: '*', approvals: 1}")
	f.Enrol("m4", minion.Config{Roster: version.Digest})
	rt.Must(f.Conn.ProposeRoster(s.t.Context(), nil, version))
	f.Until("m4 has the roster", func() bool {
		for _, state := range rt.Must(f.Conn.RosterStates(s.t.Context())) {
			if state.Machines == "m4" && state.Serial == version.Serial {
				return true
			}
		}
		return false
	})
	logIn := func(name string) *client.Conn {
		conn := rt.Must(client.Dial(s.t.Context(), overlordtest.LogIn(s.t, f, name, f.Address)))
		s.t.Cleanup(func() { conn.Close() })
		s.enter(startConsole(s.t, Options{Conn: rt.Must(conn, conn.RememberKey(rt.WriteKey(s.t.TempDir(), name)))}).NewLink())
		return conn
	}

	alice := logIn("alice")
	s.open("/order?target=m4&method=file.write")
	s.fill(`[name="arg.path"]`, file)
	s.fill(`[name="arg.content"]`, "one")
	s.await("#preview", "content='@FILE'")
	s.press("#dry")
	s.await("#dry-run", "nothing was sent", "needs an approval", "m4")
	s.checkWords("dry-run-approval")
	if filed := rt.Must(alice.Requests(s.t.Context())); len(filed) > 0 {
		s.t.Errorf("the dry run has filed %v", filed)
	}
	s.confirm("#send")
	s.await("main", "Request", "waiting")
	request := evaluate[string](s.tab, "location.pathname")
	if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
		s.t.Errorf("the order has run without an approval: %v", err)
	}

	logIn("bob")
	s.open("/requests")
	s.await("main", "file.write on m4")
	s.checkWords("requests-narrow")
	s.open(request)
	s.confirm("#answer .primary")
	s.press(`main a[href^="/jobs/"]`)
	s.await("#progress", "1 ok")
	if got, _ := os.ReadFile(file); string(got) != "one" {
		s.t.Errorf("after the approval the file has %q", got)
	}
}
