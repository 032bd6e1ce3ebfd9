//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/pty"
	"dominion/internal/testing/fleettest/wait"
)

// startSiteWithSub starts the machine m01, and low-1 below the sub-overlord low.
func startSiteWithSub(t *testing.T) (s, low *site) {
	t.Helper()
	s = startSite(t, program.Today(t), 1)
	low = s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.root.do("map build")
	return s, low
}

// loginAt logs an operator in who reaches the overlord at another address.
func (s *site) loginAt(address, name string) *user {
	s.t.Helper()
	token, u := s.root.do("operator add "+name).word(), s.user(name)
	u.do("login "+name+" --overlord "+address+" --pin "+s.pin+" --token-file", s.write(name+".token", token))
	return u
}

// untilFile is shell code that waits for a file of the site, or for the end of the test.
func (s *site) untilFile(name string) string {
	return fmt.Sprintf("while [ -d %s ] && [ ! -e %[1]s/%s ]; do sleep .2; done; ", s.dir, name)
}

// Watchers fall silent in several ways at once, so that the test waits for the 45 s only once.
func TestFleetSilentWatcherHoldsNoJobUp(t *testing.T) {
	t.Parallel()
	s, _ := startSiteWithSub(t)
	// The flood must exceed all windows on its way, even if a busy host passes for a distant one and compresses it.
	megabytes, pause := night.Or(24, 50), night.Or("0", "1.2")
	const last = "\nthe last line\n"
	flood := func(name string) string {
		return "echo begun; " + s.untilFile("go") + fmt.Sprintf(
			"for i in $(seq %d); do base64 -w 999 /dev/urandom | head -c 1000000; sleep %s; done; ",
			megabytes, pause) + fmt.Sprintf("printf '%s'; touch %s/%s", last, s.dir, name)
	}
	hasEnded := func(name string) bool { _, err := os.Stat(filepath.Join(s.dir, name)); return err == nil }
	line := fleettest.NewProxy(t, s.address, 1)
	alice := s.loginAt(line.Address(), "alice")
	reader := s.login("bob.only.command.shell")
	for _, u := range []*user{alice, reader, s.root} {
		u.hang = 3 * hang
	}
	pager, toPager, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer pager.Close()
	paged := reader.startTo(toPager, "run", "m01", "--raw", "--shell", "--", flood("paged"))
	toPager.Close()
	if _, err := io.ReadFull(pager, make([]byte, len("begun\n"))); err != nil {
		t.Fatal(err, paged.err)
	}
	screen := pty.Open(t)
	frozen := s.root.startTo(screen.TTY, "run", "m01", "--shell", "--", flood("frozen"))
	s.until("the terminal shows the first line", func() bool { return strings.Contains(screen.Screen(), "begun") })
	screen.Type("\x13") // Ctrl-S
	stopped := s.root.start("run", "low-1", "--delegate", "--raw", "--shell", "--", flood("stopped"))
	cut := alice.start("run", "m01", "--fold=false", "--shell", "--", flood("cut"))
	for _, c := range []*command{stopped, cut} {
		c.awaitPrints("begun")
	}
	stopped.signal(syscall.SIGSTOP)
	if night.Or(false, true) {
		s.write("go", "")
		time.Sleep(5 * time.Second)
	}
	thaw := line.Freeze()
	defer thaw()
	s.write("go", "")

	for _, name := range []string{"cut", "stopped", "frozen"} {
		wait.Within(t, 45*time.Second+2*wait.Patience, name+" ends", func() bool { return hasEnded(name) })
		if name == "cut" {
			wait.Promise(t, fmt.Sprintf("%d MB after a cut", megabytes), time.Since(cut.began), 2*time.Minute)
		}
	}
	thaw()
	stopped.signal(syscall.SIGCONT)
	screen.Type("\x11")
	frozen.exits(0).tells("output may be missing")
	cut.exits(0).tells("output may be missing").prints("m01: the last line\n").neverTells("left out")
	if n := len(stopped.exits(0).out.Bytes()); n != len("begun\n")+megabytes*1e6+len(last) {
		t.Errorf("--raw has written %d bytes; want all", n)
	}

	// The pager has now paused for longer than the others were silent.
	if hasEnded("paged") {
		t.Error("the command has not waited for its pager")
	}
	if n, err := io.Copy(io.Discard, pager); err != nil || n != int64(megabytes*1e6+len(last)) {
		t.Errorf("the pager got %d bytes, %v; want all", n, err)
	}
	paged.exits(0)
}

func TestFleetWatcherSeesRecentOutput(t *testing.T) {
	t.Parallel()
	s, low := startSiteWithSub(t)
	script := "seq 100000; echo first $DOMINION_MACHINE; printf 'a \\033[2J warning\\n' >&2; " + s.untilFile("second") +
		"echo second $DOMINION_MACHINE; " + s.untilFile("secret") + "echo Hunter2; " + s.untilFile("end") + "echo last"
	job := s.root.do("run m01,low,low-1 --delegate --async --timeout 2h --shell --", script).word()
	results := func(u *user, flags ...string) *command {
		return u.run(append([]string{"job", "results", job}, flags...)...)
	}
	var shown *command
	s.until("job results shows each machine", func() bool {
		shown = results(s.root).exits(3)
		return strings.Count(shown.out.String(), `stderr: a \x1b[2J warning`) == 3
	})
	shown.prints("m01: awaited: its output so far\n    (", "    100000\n    first m01\n", "first low\n", "first low-1\n")
	var doc struct {
		Results []struct {
			Recent struct {
				Stdout       string
				StdoutOffset int `json:"stdout_offset"`
			}
		}
	}
	s.until("the JSON has the output of low", func() bool {
		text := results(s.root, "-o", "json").out.Bytes()
		return json.Unmarshal(text, &doc) == nil && doc.Results[0].Recent.Stdout != ""
	})
	const numbers = 588895 // the bytes of seq 100000
	if r := doc.Results[0].Recent; r.StdoutOffset+len(r.Stdout) != numbers+len("first low\n") {
		t.Errorf("%d bytes at offset %d are not the end of the output", len(r.Stdout), r.StdoutOffset)
	}
	results(s.login("bob.only.command.shell")).exits(1).silent()

	watch := s.login("alice").start("job", "watch", job)
	watch.awaitTells("low-1: first low-1")
	watch.awaitTells("m01: first m01")
	s.overlord.kill()
	s.up()
	s.write("second", "")
	for _, name := range []string{"m01", "low", "low-1"} {
		watch.awaitTells(name + ": second " + name + "\n")
		if n := strings.Count(watch.err.String(), name+": first "+name+"\n"); n != 1 {
			t.Errorf("the first line of %s was shown %d times; want once", name, n)
		}
	}
	s.root.do("audit redact " + job)
	watch.awaitTells("m01: the job has been redacted")
	watch.signal(syscall.SIGINT)
	watch.exits(130).silent()

	s.write("secret", "")
	s.until("the sub-overlord shows the secret", func() bool {
		return strings.Contains(results(low.root).out.String(), "Hunter2")
	})
	results(s.root).exits(3).silent().tells("the job has been redacted")
	s.write("end", "")
	low.root.do("job watch "+job).prints("    1\n    2\n", "    88888\n", "    Hunter2\n    last\n")
}

// A machine sends no more live output once it has lost its session.
func TestFleetOutputLostBelowComesWithTheResult(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	line := fleettest.NewProxy(t, s.address, 1)
	s.agent("m01", "--overlord", line.Address())
	s.await(1)
	script := "echo one; " + s.untilFile("go") + "echo two"
	raw := s.root.start("run", "m01", "--raw", "--shell", "--", script)
	live := s.root.start("run", "m01", "--fold=false", "--shell", "--", script)
	raw.awaitPrints("one")
	live.awaitPrints("one")
	line.CutAll()
	s.write("go", "")
	raw.exits(0).prints("one\ntwo\n")
	live.exits(0).prints("m01: one\nm01: two\n")
}
