//go:build system

package console

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/pty"
	"dominion/internal/testing/fleettest/wait"
)

// terminalProcess is the program on a terminal of its own.
type terminalProcess struct {
	*pty.Terminal
	t   *testing.T
	cmd *exec.Cmd
}

func startProgram(t *testing.T, env []string, args ...string) *terminalProcess {
	t.Helper()
	p := &terminalProcess{Terminal: pty.Open(t), t: t, cmd: exec.Command(program.Today(t), args...)}
	p.cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "TMPDIR=" + os.TempDir()}, env...)
	p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr = p.TTY, p.TTY, p.TTY
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.cmd.Process.Signal(os.Interrupt)
		if p.cmd.Wait(); t.Failed() {
			t.Logf("the terminal of %s:\n%s", args[0], p.Screen())
		}
	})
	return p
}

// awaitText returns the nth match of an expression on the terminal, or its group if it has one.
func (p *terminalProcess) awaitText(pattern string, n int) (text string) {
	p.t.Helper()
	wait.Within(p.t, 3*wait.Patience, "the terminal shows "+pattern, func() bool {
		all := regexp.MustCompile(pattern).FindAllStringSubmatch(p.Screen(), n)
		if len(all) == n {
			text = all[n-1][len(all[n-1])-1]
		}
		return text != ""
	})
	return text
}

func (p *terminalProcess) awaitLink() string { return p.awaitText(`(http://\S+)\s`, 1) }

// runProgram runs a command that must succeed, and returns its standard output.
func runProgram(t *testing.T, state string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(program.Today(t), args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "DOMINION_STATE="+state, "XDG_CONFIG_HOME="+t.TempDir()), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("dominion %q: %v: %s%s", args, err, out, &stderr)
	}
	return string(out)
}

// tab is a tab of a real Chromium.
type tab struct {
	t    *testing.T
	ctx  context.Context //nolint:containedctx // In chromedp the context is the tab.
	site string
}

// startBrowser starts Chromium. It resolves no name but those of loopback, and evil.test.
func startBrowser(t *testing.T) *tab {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("SKIPPED: chromium is not installed")
	}
	opts := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.DisableGPU, chromedp.UserDataDir(t.TempDir()), chromedp.Env("HOME="+t.TempDir()),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("lang", "en-GB"),
		chromedp.Flag("host-resolver-rules",
			"MAP evil.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE *.localhost, EXCLUDE 127.0.0.1"),
	)
	ctx, stop := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), opts...)
	t.Cleanup(stop)
	return (&tab{ctx: ctx}).openTab(t)
}

func (b *tab) openTab(t *testing.T) *tab {
	t.Helper()
	ctx, stop := chromedp.NewContext(b.ctx)
	t.Cleanup(func() { chromedp.Cancel(ctx); stop() })
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	opened := &tab{t, ctx, b.site}
	opened.do(chromedp.EmulateViewport(1400, 900))
	return opened
}

// in returns the tab for a subtest.
func (b *tab) in(t *testing.T) *tab { return &tab{t, b.ctx, b.site} }

// failOnErrors fails the test if a page of this tab throws, or breaks the content policy.
func (b *tab) failOnErrors() {
	ctx, stop := context.WithCancel(b.ctx)
	messages, done := chromedp.Console(ctx), make(chan struct{})
	go func() {
		defer close(done)
		for m, err := range messages {
			if err == nil && regexp.MustCompile(`Uncaught|Error|Content Security|Trusted`).MatchString(m.Text) {
				b.t.Errorf("the page says: %s", m.Text)
			}
		}
	}()
	b.t.Cleanup(func() { stop(); <-done })
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, wait.Patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.t.Fatalf("%v; the page shows:\n%s", err, b.text("body"))
	}
}

// try evaluates a script. It fails between two pages.
func try[T any](b *tab, script string) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, wait.Patience)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
}

func evaluate[T any](b *tab, script string) T {
	b.t.Helper()
	v, err := try[T](b, script)
	if err != nil {
		b.t.Fatalf("%.200s: %v", script, err)
	}
	return v
}

func (b *tab) enter(link string) {
	b.t.Helper()
	b.site = strings.Split(link, "/enter")[0]
	// The page that is left may be an overview too, so it loses its heading.
	evaluate[bool](b, fmt.Sprintf(`document.querySelector("h1")?.remove(), location.href = %q, true`, link))
	b.await("h1", "Overview")
}

func (b *tab) open(path string) {
	b.t.Helper()
	b.do(chromedp.Navigate(b.site + path))
}

// text returns what a reader sees in the elements of a selector.
func (b *tab) text(selector string) string {
	const script = `[...document.querySelectorAll(%q)].map(e => e.innerText ?? e.textContent).join("\n")`
	text, _ := try[string](b, fmt.Sprintf(script, selector))
	return text
}

func (b *tab) awaitThat(what string, ok func() bool) {
	b.t.Helper()
	came := false
	defer func() {
		if !came {
			b.t.Logf("the page shows:\n%s", b.text("body"))
		}
	}()
	wait.Until(b.t, what, ok)
	came = true
}

// await waits until the elements of a selector show all texts, and the page's scripts run.
func (b *tab) await(selector string, texts ...string) {
	b.t.Helper()
	b.awaitThat(fmt.Sprintf("%s shows %q", selector, texts), func() bool {
		shown := b.text(selector)
		state, _ := try[string](b, "document.readyState")
		return state == "complete" && !slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(shown, s) })
	})
}

func (b *tab) awaitGone(selector, text string) {
	b.t.Helper()
	b.awaitThat(fmt.Sprintf("%s lacks %q", selector, text), func() bool {
		return !strings.Contains(b.text(selector), text)
	})
}

// focus waits for an element, and gives it the focus. Tests use the keyboard, which no live update can miss.
func (b *tab) focus(selector string) {
	b.t.Helper()
	b.awaitThat(selector+" has the focus", func() bool {
		const script = `(e => (e?.focus(), e?.select?.(), document.readyState == "complete" && e == document.activeElement))`
		ok, _ := try[bool](b, fmt.Sprintf(script+"(document.querySelector(%q))", selector))
		return ok
	})
}

// typeKeys sends each character with its key, as a keyboard does. chromedp would send it even if a script took the key.
func (b *tab) typeKeys(keys string) {
	b.t.Helper()
	for _, r := range keys {
		events := kb.Encode(r)
		events[0].Text = events[1].Text
		send(b, input.DispatchKeyEvent, *events[0])
		send(b, input.DispatchKeyEvent, *events[len(events)-1])
	}
}

func (b *tab) fill(selector, text string) {
	b.t.Helper()
	b.focus(selector)
	send(b, input.InsertText, input.InsertTextParams{Text: text})
}

// choose sets a list. Typing into one depends on the time between the keys.
func (b *tab) choose(selector, value string) {
	b.t.Helper()
	b.focus(selector)
	const script = `(e => (e.value = %q, e.dispatchEvent(new Event("input", {bubbles: true}))))(document.activeElement)`
	evaluate[bool](b, fmt.Sprintf(script, value))
}

func (b *tab) press(selector string) {
	b.t.Helper()
	b.focus(selector)
	b.typeKeys(kb.Enter)
}

func send[P any](b *tab, command cdp.Command[P, cdp.Empty], params P) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, command, params); err != nil {
		b.t.Fatal(err)
	}
}

func (b *tab) setScheme(scheme string) {
	send(b, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
}

// readAxe returns the source of axe-core, which tools/setup-web.sh installs.
var readAxe = sync.OnceValues(func() ([]byte, error) {
	dir, err := exec.Command("../../../tools/setup-web.sh").Output()
	if err != nil || len(dir) == 0 {
		return nil, err
	}
	return os.ReadFile(strings.TrimSpace(string(dir)) + "/axe-core/axe.min.js")
})

// checkAccess fails if axe-core finds something serious, or if the page is wider than its window.
func (b *tab) checkAccess(what string) {
	b.t.Helper()
	axe, err := readAxe()
	if err != nil {
		b.t.Fatal(err)
	} else if axe == nil {
		b.t.Skip("SKIPPED: npm is not installed, which brings axe-core")
	}
	if !evaluate[bool](b, `"axe" in window`) {
		evaluate[bool](b, string(axe)+";true")
	}
	for _, found := range evaluate[[]string](b, `axe.run({preload: false, resultTypes: ["violations"]})
		.then(r => r.violations.filter(v => ["serious", "critical"].includes(v.impact))
		.map(v => v.id + ": " + v.nodes[0].html.slice(0, 200) + " " + v.nodes[0].failureSummary))`) {
		b.t.Errorf("%s: %s", what, found)
	}
	if over := evaluate[int](b, "document.documentElement.scrollWidth - innerWidth"); over > 0 {
		b.t.Errorf("%s is %d pixels too wide", what, over)
	}
}

func (b *tab) saveScreenshot(file string, shot chromedp.Action[[]byte]) {
	b.t.Helper()
	png, err := chromedp.Run(b.ctx, shot)
	if err == nil {
		err = os.WriteFile(file, png, 0o644)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// checkLooks checks the present page's tables, and the page wide and light, and narrow and dark. With
// DOMINION_SCREENSHOTS it checks all four forms, and leaves their pictures in that folder.
func (b *tab) checkLooks(name string) {
	b.t.Helper()
	b.checkTables(name)
	dir := os.Getenv("DOMINION_SCREENSHOTS")
	for i, form := range []struct {
		width  int64
		scheme string
	}{{400, "light"}, {1400, "dark"}, {400, "dark"}, {1400, "light"}} {
		if dir == "" && i < 2 {
			continue
		}
		b.setScheme(form.scheme)
		b.do(chromedp.EmulateViewport(form.width, 900))
		what := fmt.Sprintf("%s-%d-%s", name, form.width, form.scheme)
		if b.checkAccess(what); dir != "" {
			b.saveScreenshot(filepath.Join(dir, what+".png"), chromedp.FullScreenshot(100))
		}
	}
}
