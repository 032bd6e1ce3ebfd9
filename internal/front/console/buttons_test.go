//go:build system

package console

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// situation is played twice, each time in a new fleet: with a command, and with its button. In its texts, {job} and the
// like stand for the values that prepare has set. Lines of commands are split at spaces.
type situation struct {
	name      string
	configure func(*testing.T, *settings.Config)
	prepare   func(*trial)
	// meanwhile runs just before the action. The browser has then loaded the page, and shows its question.
	meanwhile func(*trial)
	// afterwards runs between the action and the look at the state.
	afterwards func(*trial)

	command string

	page, route, button string
	picks               bool              // picks ticks the first machine of the list.
	fields              map[string]string // fields has the values for the button's form, by name.
	asks                bool              // asks says that the action cannot be undone.
	// shows is what the page shows if it does not repeat the command's standard output, such as a table.
	shows string

	fails bool
	says  string // says matches the command's lines and warnings.
	state string // state is a command, whose output must be the same after both.
	want  string // want matches that output.
}

// trial is one fleet, and the operator's computer.
type trial struct {
	*fleettest.Fleet
	t      *testing.T
	home   string
	env    []string
	flags  []string // flags are added to each command.
	values map[string]string
}

// report is what an action has told the operator.
type report struct {
	lines, warnings []string // warnings include the error.
	failed          bool
}

func startTrial(t *testing.T, s situation) *trial {
	cfg := fleettest.Config()
	cfg.Hooks.Dir = t.TempDir()
	if s.configure != nil {
		s.configure(t, &cfg)
	}

	tr := &trial{Fleet: fleettest.Start(t, cfg), t: t, home: t.TempDir()}
	tr.env = []string{"DOMINION_STATE=" + tr.State, "XDG_CONFIG_HOME=" + tr.home, "HOME=" + tr.home}
	tr.values = map[string]string{"dir": t.TempDir()}
	os.Chmod(filepath.Dir(tr.values["dir"]), 0o755) // A closed file gets no diff.
	tr.addMachine("m01")
	tr.writeFile("hold", holdScript)
	t.Cleanup(func() { tr.writeFile("over", "") }) // An agent waits for its commands before it stops.
	if s.prepare != nil {
		s.prepare(tr)
	}
	return tr
}

func (tr *trial) expand(text string) string {
	for name, value := range tr.values {
		text = strings.ReplaceAll(text, "{"+name+"}", value)
	}
	return text
}

func (tr *trial) try(line string) (stdout, stderr string, err error) {
	var messages strings.Builder
	cmd := exec.Command(program.Today(tr.t), append(strings.Fields(tr.expand(line)), tr.flags...)...)
	cmd.Env = tr.env
	cmd.Stderr = &messages
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), messages.String(), err
}

func (tr *trial) run(line string) string {
	tr.t.Helper()
	stdout, stderr, err := tr.try(line)
	if err != nil {
		tr.t.Fatalf("dominion %s: %v: %s%s", line, err, stdout, stderr)
	}
	return stdout
}

// awaitOutput repeats a command until its output matches, and returns that.
func (tr *trial) awaitOutput(line, pattern string) (stdout string) {
	tr.t.Helper()
	matches := regexp.MustCompile(pattern).MatchString
	defer func() {
		if !matches(stdout) {
			tr.t.Logf("dominion %s prints:\n%s", line, stdout)
		}
	}()
	wait.Until(tr.t, line+" prints "+pattern, func() bool {
		stdout, _, _ = tr.try(line)
		return matches(stdout)
	})
	return stdout
}

// varying matches what differs between two fleets: paths, ids, keys, ports, times and durations.
var varying = regexp.MustCompile(`/\S*TestFleet\S*|sha256:\w+|\b[0-9a-f-]{8,}\b|127\.0\.0\.1:\d+|\d\d:\d\d(:\d\d)?|` +
	`\b[\d.]+ ?(µs|ms|s)\b`)

func normalise(lines []string) (out []string) {
	for _, line := range lines {
		if line = strings.Join(strings.Fields(varying.ReplaceAllString(line, "X")), " "); line != "" {
			out = append(out, line)
		}
	}
	return out
}

func (tr *trial) readState(s situation) []string {
	tr.t.Helper()
	if s.afterwards != nil {
		s.afterwards(tr)
	}
	lines := normalise(strings.Split(tr.awaitOutput(s.state, s.want), "\n"))
	slices.Sort(lines) // Certificates of the same second come in any order.
	return lines
}

var (
	commandPrefix = regexp.MustCompile(`(?m)^dominion [a-z ]+: (likely mistake: )?`)
	// Only the command waits for a cancelled job, and only its operator can add a flag.
	onlyOfOne = regexp.MustCompile(`(?m)^closed; .*|If you mean it, .*`)
)

func (tr *trial) runCommand(s situation) report {
	if s.meanwhile != nil {
		s.meanwhile(tr)
	}
	stdout, stderr, err := tr.try(s.command)

	r := report{lines: splitLines(stdout), failed: err != nil}
	for line := range strings.Lines(stderr) {
		if commandPrefix.MatchString(line) || strings.HasPrefix(line, "nothing changed") {
			r.warnings = append(r.warnings, splitLines(commandPrefix.ReplaceAllString(line, ""))...)
		}
	}
	return r
}

func splitLines(text string) []string {
	return normalise(strings.Split(onlyOfOne.ReplaceAllString(text, ""), "\n"))
}

// findButton gives the focus to the button with a text and a route, and keeps it in the variable "tested".
const findButton = `((text, route) => {
	for (const details of document.querySelectorAll("main details:has(form)")) details.open = true;
	const button = [...document.querySelectorAll("main button")].find(b => b.textContent.startsWith(text) &&
		new RegExp(route).test(b.getAttribute("formaction") ?? b.form?.getAttribute("action")));
	if (button) window.tested = button;
	button?.focus();
	return !!button && document.readyState == "complete" && button == document.activeElement;
})(%q, %q)`

func (b *tab) focusButton(s situation) {
	b.t.Helper()
	route := "^" + regexp.MustCompile(`\{\w+\}`).ReplaceAllString(s.route, "[^/]+") + "$"
	b.awaitThat("the page has the button "+s.button, func() bool {
		found, _ := try[bool](b, fmt.Sprintf(findButton, s.button, route))
		return found
	})
}

func (tr *trial) pressButton(b *tab, tabInUse *sync.Mutex, s situation) report {
	words := append([]string{"console", "--confirm", "page", "--no-browser"}, tr.flags...)
	link := startProgram(tr.t, tr.env, words...).awaitLink()

	tabInUse.Lock()
	defer tabInUse.Unlock()
	b.site = strings.Split(link, "/enter")[0]
	evaluate[bool](b, fmt.Sprintf("location.href = %q, true", link))
	b.awaitThat("the console is entered", func() bool {
		address, _ := try[string](b, `document.readyState == "complete" ? location.href : ""`)
		return address == b.site+"/"
	})
	b.open(tr.expand(s.page))
	if s.picks {
		b.focus("[data-pick]")
		b.typeKeys(" ")
	}
	b.focusButton(s)
	for name, value := range s.fields {
		const script = `(e => (e.value = %q, e.dispatchEvent(new Event("input", {bubbles: true}))))` +
			`(tested.form.elements[%q])`
		evaluate[bool](b, fmt.Sprintf(script, tr.expand(value), name))
	}
	if s.route == "/order" {
		b.await("#preview", tr.values["dir"])
	}

	if s.asks {
		tr.declineOnce(b, s)
		b.focusButton(s)
		b.typeKeys("\r")
		b.await("#ask[open]", "cannot be undone")
	}
	if s.meanwhile != nil {
		s.meanwhile(tr)
	}
	if s.asks {
		b.press("#ask .danger")
	} else {
		b.focusButton(s)
		b.typeKeys("\r")
	}

	if s.shows != "" {
		b.await("body", s.shows)
	} else {
		b.await("#result", "dominion ")
	}
	if dir := os.Getenv("DOMINION_SCREENSHOTS"); dir != "" {
		b.saveScreenshot(filepath.Join(dir, "button-"+s.name+".png"), chromedp.FullScreenshot(100))
	}

	r := report{failed: b.text(".toast.bad") != ""}
	r.warnings = splitLines(strings.ReplaceAll(b.text(".toast .warn"), "Warning: ", ""))
	r.lines = splitLines(strings.TrimPrefix(b.text(".toast > div > p"), "Failed: "))
	if r.failed {
		r.warnings = append(r.warnings, r.lines...)
		r.lines = nil
	}
	return r
}

// declineOnce presses the button, and then Enter again, which must go back and change nothing.
func (tr *trial) declineOnce(b *tab, s situation) {
	before, _, _ := tr.try(s.state)
	b.focusButton(s)
	b.typeKeys("\r")
	b.await("#ask[open]", "cannot be undone")
	if s.route == "/schedules/{name}/stop" {
		b.checkLooks("question")
	}
	b.typeKeys("\r")
	b.awaitThat("the form is free again", func() bool { return evaluate[bool](b, `!tested.form?.ariaBusy`) })

	after, _, _ := tr.try(s.state)
	if result := b.text("#result"); result != "" || !slices.Equal(splitLines(before), splitLines(after)) {
		tr.t.Fatalf("after a no the page says %q, and the state has gone from\n%s\nto\n%s", result, before, after)
	}
}

func TestFleetButtonsDoWhatTheirCommandsDo(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	browser.failOnErrors()
	var tabInUse sync.Mutex
	for i, s := range listSituations() {
		verb, _, _ := strings.Cut(s.name, " ") // The test's name is a part of the overlord's socket, so it is short.
		t.Run(fmt.Sprint(verb, i), func(t *testing.T) {
			t.Parallel()
			t.Log(s.name)
			typed := startTrial(t, s)
			want := typed.runCommand(s)
			said := strings.Join(slices.Concat(want.lines, want.warnings), "\n")
			if want.failed != s.fails || !regexp.MustCompile(s.says).MatchString(said) {
				t.Fatalf("the command gives %+v; want %q, and failed: %v", want, s.says, s.fails)
			}
			wantState := typed.readState(s)

			clicked := startTrial(t, s)
			got := clicked.pressButton(browser.in(t), &tabInUse, s)
			sameLines := s.shows != "" || slices.Equal(got.lines, want.lines)
			if got.failed != want.failed || !sameLines || !slices.Equal(got.warnings, want.warnings) {
				t.Errorf("the button gives\n%#v\nand the command\n%#v", got, want)
			}
			if gotState := clicked.readState(s); !slices.Equal(gotState, wantState) {
				t.Errorf("after the button the state is\n%q\nand after the command\n%q", gotState, wantState)
			}
		})
	}
}

func TestEveryButtonHasASituation(t *testing.T) {
	t.Parallel()
	routes := make(map[string][]string) // routes has the tested routes of each button.
	untested := new(Console).listActions()
	for _, s := range listSituations() {
		delete(untested, s.route)
		if !slices.Contains(routes[s.button], s.route) {
			routes[s.button] = append(routes[s.button], s.route)
		}
	}
	for route := range untested {
		t.Errorf("listSituations lacks the route %s", route)
	}

	onlyNavigate := []string{"Close", "Go back", "Confirm", "New order", "Metrics", "Preview"}
	button := regexp.MustCompile(`(?s)<button\b(.*?)>([^<>]*)</button>`)
	counts := make(map[string]int)
	pages, _ := fs.Glob(files, "pages/*.html")
	for _, page := range pages {
		text, _ := fs.ReadFile(files, page)
		text = regexp.MustCompile(`(?s)\{\{.*?\}\}|</?kbd>`).ReplaceAll(text, nil)
		for _, m := range button.FindAllStringSubmatch(string(text), -1) {
			label := strings.TrimSpace(m[2])
			if !strings.Contains(m[1], `type="button"`) && !slices.Contains(onlyNavigate, label) {
				counts[label]++
			}
		}
	}
	if len(counts) < len(routes) {
		t.Errorf("the pages have only the buttons %v", counts)
	}
	for label, count := range counts {
		if count != len(routes[label]) {
			t.Errorf("the pages have %d buttons %q, and listSituations has them for the routes %q",
				count, label, routes[label])
		}
	}
}
