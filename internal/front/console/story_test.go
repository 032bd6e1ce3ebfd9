//go:build system

package console

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
	"dominion/module"
)

// story is a fleet of processes, with its console in a browser: m1 and m2 are below dc1, m3 and m4 below dc2.
type story struct {
	*tab
	tree    *fleettest.Tree
	console *terminalProcess
	asked   *int
}

func (s story) run(args ...string) string { return runProgram(s.t, s.tree.Top.State, args...) }

// answer presses a key at the next question of the terminal, and returns the question.
func (s story) answer(key string) string {
	s.t.Helper()
	*s.asked++
	question := s.console.awaitText(`(?s)The browser requests this action:(.*?)Press y`, *s.asked)
	s.await("#notice", "Confirm it in the terminal")
	s.console.Type(key)
	return question
}

func (s story) checkText() {
	s.t.Helper()
	if evaluate[bool](s.tab, `"pwned" in window || !!document.querySelector("main img, main script, b")`) {
		s.t.Errorf("%s has turned a text into elements", evaluate[string](s.tab, "location.pathname"))
	}
}

func TestFleetConsoleInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	b.failOnErrors()
	tree := fleettest.NewTree(t, fleettest.TreeConfig{Binary: program.Today(t), Levels: []int{2}, Machines: 2})
	runProgram(t, tree.Top.State, "map", "build")
	console := startProgram(t, []string{"DOMINION_STATE=" + tree.Top.State}, "console")
	console.awaitText(`ssh -N -L \d+:127.0.0.1:\d+ \S`, 1)
	b.enter(console.awaitLink())
	asked := new(int)
	for _, step := range []struct {
		name string
		play func(story)
	}{
		{"KeysFindPickAndOrder", playKeys},
		{"DryRunShowsADiffAndChangesNothing", playDryRun},
		{"StoppedRolloutIsRerun", playRerun},
		{"RolloutIsPausedResumedAndCancelled", playSteering},
		{"MachineJoinsWithItsModuleAndHostileTexts", playJoining},
		{"AuditIsSearchedProvedAndVerified", playAudit},
		{"OtherPagesGetNothing", playOtherPage},
		{"SilentBranchStandsOut", playSilentBranch},
		{"PageOutlastsTheOverlord", playOutage},
	} {
		stuck := true
		t.Run(step.name, func(st *testing.T) {
			step.play(story{b.in(st), tree, console, asked})
			stuck = false
		})
		if stuck {
			return // The next steps build on this one.
		}
	}
}

func playKeys(s story) {
	s.typeKeys("gm")
	s.await("main", "6 machines")
	s.typeKeys("/m[1,3]")
	s.await("main", "2 of 6 machines")
	s.typeKeys(kb.Escape + "jx")
	s.typeKeys(`/name == "m4"`)
	s.await("main", "1 of 6 machines", "--where")
	s.await("main", "Nothing selected")
	s.typeKeys(kb.Escape + "/m[1,4]")
	s.await("main", "2 of 6 machines")
	s.typeKeys(kb.Escape + "jxjx")
	s.await("main", "2 selected: m1, m4")
	s.typeKeys("n")
	s.await("#preview", "Targets 2 machines", "m[1,4]")
	s.choose("[name=method]", "test.ping")
	s.await("#preview", "read-only")
	s.press("#send") // A method that only looks needs no key in the terminal.
	s.await("main", "done", "m[1,4]", "ok: true")
	send(s.tab, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"})
	s.do(chromedp.Reload())
	utc, _ := time.Parse(time.RFC3339, evaluate[string](s.tab, `document.querySelector("time").dateTime`))
	s.await("main time", utc.Format("15:04"), "UTC")
	if tooltip := evaluate[string](s.tab, `document.querySelector("time").title`); !strings.Contains(tooltip,
		utc.Add(330*time.Minute).Format(":04:05")) {
		s.t.Errorf("the tooltip of %s is %q; want the browser's time", utc, tooltip)
	}
	s.typeKeys("?")
	s.await("dialog[open]", "Select the machine in this row")
	s.checkAccess("the list of keys")
}

func playDryRun(s story) {
	file := filepath.Join(s.t.TempDir(), "motd")
	os.Chmod(filepath.Dir(filepath.Dir(file)), 0o755) // A closed file gets no diff.
	os.WriteFile(file, []byte("same\nold\n"), 0o644)
	s.open("/order?target=m1&method=file.write")
	s.fill(`[name="arg.path"]`, file)
	s.fill(`[name="arg.content"]`, "same\nnew\n")
	s.await("#preview", "content='@FILE'")
	s.press("#dry")
	q := s.answer("y")
	if !strings.Contains(q, `content=$'same\nnew\n'`) || !strings.Contains(q, "a dry run of file.write on 1 machine: m1") {
		s.t.Errorf("the terminal asks %q", q)
	}
	s.await("#dry-run .removed", "-old")
	s.await("#dry-run .added", "+new")
	s.checkLooks("dry-run")
	s.press("#send")
	s.answer("n")
	s.await("#result", "not confirmed in the terminal")
	if got, _ := os.ReadFile(file); string(got) != "same\nold\n" {
		s.t.Fatalf("after a dry run and a refusal the file has %q", got)
	}
	s.press("#send")
	s.answer("y")
	s.await("main", "1 machine: 1 ok", "changed: true")
	if got, _ := os.ReadFile(file); string(got) != "same\nnew\n" {
		s.t.Errorf("after the order the file has %q", got)
	}
}

func playRerun(s story) {
	broken := filepath.Join(s.t.TempDir(), "m2")
	os.WriteFile(broken, nil, 0o644)
	s.open("/order?target=m*")
	s.fill(`[name="arg.script"]`, "seq 6; echo $DOMINION_MACHINE; ! ls "+filepath.Dir(broken)+"/$DOMINION_MACHINE 2>&-")
	s.press("details:has([name=batch]) summary")
	s.fill("[name=batch]", "1")
	s.await("#preview", "In 4 stages", "--batch 1")
	s.press("#send")
	s.answer("y")
	s.await("main", "failed", "stopped in stage 2 of 4", "Skipped 2")
	s.await(".answer:first-child", "failed\nm2")
	s.checkLooks("stopped")
	s.press("#only-failed")
	s.await(".filters [aria-current]", "Failed 1")
	if names := s.text(".answer h3"); names != "m2" {
		s.t.Errorf("the failed machines are %q", names)
	}
	os.Remove(broken)
	s.press("#rerun")
	s.await("#preview", "Targets 3 machines", "seq 6", "--batch 1")
	shown := s.text("#preview .command code")
	s.press("#send")
	s.answer("y")
	s.await("main", "done", "all 3 stages are over", "Differences from the most common result")
	s.await(".added", "+m3", "+m4")
	s.checkLooks("differences")
	cmd := exec.Command("sh", "-c", shown+" --dry-run")
	cmd.Env = []string{"PATH=" + filepath.Dir(program.Today(s.t)), "DOMINION_STATE=" + s.tree.Top.State}
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "command.shell (change) on 3 machines") {
		s.t.Errorf("%s: %v: %s", shown, err, out)
	}
}

func playSteering(s story) {
	gate := filepath.Join(s.t.TempDir(), "gate")
	id := s.run("run", "m*", "--delegate", "--async", "--batch", "1", "--timeout", "10m", "--shell", "--",
		"echo begun on $DOMINION_MACHINE; until [ -e "+gate+"$DOMINION_MACHINE ]; do sleep 0.1; done")
	s.open("/jobs/" + strings.TrimSpace(id))
	s.await("#running", "begun on m1")
	s.press("#pause button")
	s.answer("y")
	s.await("#result", "stage 1 of 4", "dominion job pause")
	os.WriteFile(gate+"m1", nil, 0o644)
	s.await("#stages", "stage 1 of 4 is over", "paused by")
	s.press("#resume button")
	s.answer("y")
	s.await("#running", "begun on m2")
	s.checkLooks("running")
	s.press("#cancel button")
	s.answer("y")
	s.await("main", "cancelled", "Skipped 2", "Run again")
}

func playJoining(s story) {
	dir := s.t.TempDir()
	description, _ := json.Marshal(module.Description{Name: "site", Doc: "A site's own.", Methods: []module.Schema{{
		Name: "paint", Doc: hostileShown, Effect: module.Read,
		Fields: []module.Field{{Name: "colour", Type: "string", Doc: hostileShown, Enum: []string{"red", `<b>"`}}},
		Output: []module.Field{{Name: "said", Type: "string", Doc: "what it says"}},
	}}})
	os.Mkdir(dir+"/modules", 0o755)
	os.WriteFile(dir+"/description", description, 0o644)
	os.WriteFile(dir+"/text", []byte(hostile), 0o644)
	script := fmt.Sprintf("#!/bin/sh\n[ $1 = describe ] && exec cat %s/description\n", dir) +
		`echo '{"said": "'$ARG_colour'"}'`
	os.WriteFile(dir+"/modules/site", []byte(script), 0o755)
	os.WriteFile(dir+"/minion.yaml", []byte("modules_dir: "+dir+"/modules\n"), 0o644)
	s.open("/joining")
	s.await("main", "No pending requests")
	agent := startProgram(s.t, nil, "minion", "--state", dir+"/state", "--name", "new1", "--config", dir+"/minion.yaml",
		"--overlord", s.tree.Top.Address, "--pin", s.tree.Pin)
	s.await("#requests", "new1")
	agent.awaitText(regexp.QuoteMeta(s.text("#requests li code")), 1)
	s.await("#waiting", "1")
	s.checkLooks("request")
	s.press(`[aria-label="Sign new1"]`)
	s.answer("y")
	s.await("#result", "signed new1")
	s.press("#install button")
	s.answer("y")
	s.await("#result", "curl", "Keep it secret")
	s.checkLooks("install-line")
	s.open("/machines?q=new")
	s.await("#machines", "new1", "online")

	s.awaitThat("the site's method is offered", func() bool {
		s.open("/order?target=new1&method=site.paint")
		return strings.Contains(s.text("#arguments"), hostileShown)
	})
	s.checkText()
	s.choose(`[name="arg.colour"]`, "red")
	s.await("#preview", "colour=red")
	s.press("#send")
	s.answer("y") // A site's method says itself that it read-only.
	s.await("main", "said: red")

	s.open("/events")
	s.run("group", "set", "new", "new1")
	s.run("rule", "set", "@new", "always", "--when", "uptime > 0", "--text", hostileShown)
	s.await("main", "warning", "new1", hostileShown)
	s.checkText()
	s.run("rule", "remove", "@new", "always")
	s.await("main", "No open events")

	s.open("/jobs")
	output := strings.TrimSpace(s.run("run", "new1", "--async", "--comment", hostile, "--", "cat", dir+"/text"))
	failure := strings.TrimSpace(s.run("call", "new1", "test.fail", "--async", hostile))
	s.await("main", "onerror") // This text has come by the stream.
	s.checkText()
	for path, where := range map[string]string{
		"/jobs/" + output: "pre", "/jobs/" + output + "/output?machine=new1": "pre", "/jobs/" + failure: ".reason",
		"/audit?action=results": "main", "/machines?q=" + url.QueryEscape(hostile): "main",
	} {
		if s.open(path); !strings.HasPrefix(path, "/machines") {
			s.await(where, hostileShown)
		}
		s.checkText()
	}
}

func playAudit(s story) {
	s.run("call", "dc1", "test.ping", "--comment", "ticket 4711")
	s.open("/audit")
	s.typeKeys("/ticket 47")
	s.awaitGone("#records", "enrolled")
	s.awaitThat("one record is left", func() bool { return len(strings.Fields(s.text("#records tbody th"))) == 1 })
	s.await("main", "ticket 4711", `--grep 'ticket\W*47'`, "history that is kept at dc[1,2]")
	s.press(".heading button")
	s.await("#verification", "records verified; checkpoint of log")
	s.press("#records tbody a")
	s.await("main", "ticket 4711", "These hashes link")
	root := s.text("main .form dd:last-child")
	out := s.run("audit", "show", strings.TrimPrefix(s.text("h1"), "Record "), "--proof")
	if len(root) != 64 || !strings.Contains(out, "the signature and the proof are valid") {
		s.t.Errorf("the page has the root %q, and the command prints\n%s", root, out)
	}
}

// The other page knows the console's name, and has the same site: only its port differs.
func playOtherPage(s story) {
	var cookies atomic.Int32
	evil := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cookies.Add(int32(len(r.Cookies())))
		fmt.Fprint(w, "<!doctype html><title>evil</title><body>")
	}))
	defer evil.Close()
	site, _ := url.Parse(s.site)
	_, port, _ := net.SplitHostPort(evil.Listener.Addr().String())
	before := s.run("job", "list", "-o", "json")
	other := s.openTab(s.t)
	for _, host := range []string{"evil.test", "other.localhost", site.Hostname()} {
		if host == site.Hostname() && cookies.Load() > 0 {
			s.t.Error("a server with another name has got the console's cookie")
		}
		other.do(chromedp.Navigate("http://" + host + ":" + port))
		got := evaluate[[]string](other, fmt.Sprintf(`(async site => {
			const body = new URLSearchParams({target: "dc1", method: "test.ping", seen: "1", do: "send"});
			await fetch(site + "/order", {method: "POST", mode: "no-cors", credentials: "include", body}).catch(() => {});
			const load = (tag, path) => new Promise(done => {
				const e = Object.assign(document.createElement(tag), {src: site + path, onerror: () => done("")});
				e.onload = () => done(tag == "iframe" ? e.contentDocument?.title ?? "" : path);
				document.body.append(e);
			});
			return Promise.all([
				fetch(site + "/machines", {credentials: "include"}).then(r => r.text(), () => ""),
				load("script", "/static/morph.js"), load("img", "/static/icon.svg"), load("iframe", "/machines"),
			]);
		})(%q)`, s.site))
		if strings.Join(got, "") != "" {
			s.t.Errorf("a page of %s has read %q", host, got)
		}
		evaluate[bool](other, fmt.Sprintf("location.href = %q, true", s.site+"/metrics?target=dc1"))
		other.await("body", "no access")
	}
	other.do(chromedp.Navigate("http://evil.test:" + site.Port() + "/machines"))
	other.await("body", "Use the link that the terminal shows")
	if after := s.run("job", "list", "-o", "json"); after != before {
		s.t.Errorf("other pages have changed the jobs from\n%s\nto\n%s", before, after)
	}
}

func playSilentBranch(s story) {
	s.open("/map")
	s.await("#wide", "dc1", "dc2")
	s.tree.Node("dc2").Kill()
	s.await("#wide a:has(.box.cut)", "dc2", "no response", "2 machines")
	s.checkLooks("silent")
	s.awaitThat("map show --svg draws the same overlords", func() bool {
		var file struct {
			Titles []string `xml:"g>title"`
		}
		err := xml.Unmarshal([]byte(s.run("map", "show", "--svg", "-")), &file)
		return err == nil && len(file.Titles) == 3 && s.text("#wide title") == strings.Join(file.Titles, "\n")
	})
	evaluate[bool](s.tab, `location.href = document.querySelector("#wide a:has(.box.cut)").getAttribute("href"), true`)
	s.await("#own", "Directly below dc2", "m3 unknown")
	s.press("#own li a")
	s.await("main", "m3", "state is unknown", "does not answer")
	s.tree.Node("dc2").Up()
	s.await("main .heading", "online")
}

func playOutage(s story) {
	s.open("/machines")
	s.await("main", "m1")
	s.tree.Top.Kill()
	s.await("#notice", "The overlord has not responded")
	s.await("main", "m1")
	s.checkLooks("away")
	s.open("/order?target=dc1")
	s.await("main", "Not available")
	s.tree.Top.Up()
	s.await("#preview", "Targets 1 machine")
	s.awaitGone("#notice", "not responded")
	s.console.cmd.Process.Signal(os.Interrupt)
	s.await("#ended", "The console is not responding")
}
