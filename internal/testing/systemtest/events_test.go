//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/smalldisk"
)

// noticed is a file to which a hook of events writes a line for each.
type noticed struct{ file string }

// hooks makes a directory with a hook for events, and gives the flags of an overlord that
// has it.
func (s *site) hooks(flags ...string) (noticed, []string) {
	s.t.Helper()
	n, dir := noticed{filepath.Join(s.dir, "noticed")}, filepath.Join(s.dir, "hooks")
	if err := os.MkdirAll(dir+"/event", 0o700); err != nil {
		s.t.Fatal(err)
	}
	s.module(dir+"/event", "10-note", fmt.Sprintf("#!/bin/sh\nread -r line\necho \"$1 $DOMINION_EVENT $DOMINION_LEVEL $line\" >>%s\n", n.file))
	return n, append(flags, "--config", s.write("overlord.yaml", fmt.Sprintf("hooks: {dir: %s}\n", dir)))
}

// lines returns what it has noticed, without the JSON behind it, which must be right. What
// was told twice, as may be after a crash, is there once.
func (n noticed) lines(t *testing.T) []string {
	t.Helper()
	b, _ := os.ReadFile(n.file) // there is none before the first
	var out []string
	seen := make(map[int64]bool)
	for line := range strings.Lines(string(b)) {
		f := strings.SplitN(line, " ", 4)
		var doc struct {
			ID                         int64
			Machine, Name, Level, Text string
		}
		if len(f) != 4 || json.Unmarshal([]byte(f[3]), &doc) != nil || doc.ID == 0 || doc.Machine != f[0] || doc.Name != f[1] || doc.Level != f[2] || doc.Text == "" {
			t.Errorf("a hook was told %q", line)
			continue
		}
		if !seen[doc.ID] {
			seen[doc.ID] = true
			out = append(out, strings.Join(f[:3], " "))
		}
	}
	return out
}

// Rules on machines, one of them below a sub-overlord: a disk that fills up and a plugin
// whose answer changes are told once, whoever was killed meanwhile.
func TestFleetEvents(t *testing.T) {
	t.Parallel()
	disk := smalldisk.New(t, "1m")
	top := newSite(t, program.Today(t))
	notes, flags := top.hooks("--autosign", "top-*", "--name", "top")
	top.up(flags...)
	mid := top.sub(top, "mid")
	plugins := filepath.Join(top.dir, "plugins")
	if err := os.Mkdir(plugins, 0o700); err != nil {
		t.Fatal(err)
	}
	answer := func(status int, text string) {
		top.module(plugins, "check_it", fmt.Sprintf("#!/bin/sh\necho '%s | a=%d'\nexit %d\n", text, status, status))
	}
	answer(0, "fine")
	direct := top.minion("top-1", "--config", top.write("top-1.yaml", fmt.Sprintf(`checks_dir: %s
events:
  - {name: disk-full, when: 'disk[%q].percent > 80', every: 1s}
  - {name: it, check: check_it -x, every: 1s}
`, plugins, disk)))
	mid.minion("mid-1", "--config", top.write("mid-1.yaml", fmt.Sprintf("events: [{name: low, when: 'disk[%q].percent > 80', level: critical, every: 1s}]\n", disk)))
	top.await(2)
	top.root.run("events", "--open").exits(0).tells("no events")
	follow := top.root.start("events", "--follow", "-o", "jsonl")

	if err := os.WriteFile(disk+"/f", make([]byte, 900<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	want := []string{"mid-1 low critical", "top-1 disk-full warning"}
	told := func(what string, want ...string) {
		t.Helper()
		top.until(what, func() bool {
			got := strings.Join(notes.lines(t), "\n")
			for _, w := range want {
				if strings.Count(got, w) != 1 {
					return false
				}
			}
			return strings.Count(got, "\n")+1 == len(want)
		})
	}
	told("hooks are told of the full disk", want...)
	top.root.run("events", "--open").exits(0).prints("mid/mid-1", "top-1", "disk-full", " is 88 % full")
	top.root.run("events", "mid-1", "--level", "critical", "-o", "jsonl").exits(0).prints(`"machine":"mid-1"`, `"way":"mid"`, `"open":true`)
	follow.awaitPrints(`"name":"disk-full"`)

	// Both ways are cut while things change, and an agent starts anew.
	top.overlord.kill()
	answer(2, "it is broken")
	direct.awaitSaid("it is broken")
	if err := os.Remove(disk + "/f"); err != nil {
		t.Fatal(err)
	}
	direct.awaitSaid("no longer: disk")
	mid.overlord.kill()
	direct.kill()
	top.minion("top-1", "--config", filepath.Join(top.dir, "top-1.yaml"))
	mid.up()
	top.up()
	want = append(want, "mid-1 low ok", "top-1 disk-full ok", "top-1 it critical")
	told("hooks are told of what happened meanwhile", want...)
	follow.awaitPrints("it is broken")
	top.root.run("events", "--open").exits(0).prints("top-1", "it is broken (a = 2)")
	top.root.run("cert", "revoke", "top-1").exits(0)
	told("a machine that was removed leaves nothing open", append(want, "top-1 it ok")...)
}

// A machine of two overlords tells both, each at its own pace.
func TestFleetEventsTwoOverlords(t *testing.T) {
	t.Parallel()
	binary := program.Today(t)
	disk := smalldisk.New(t, "1m")
	a, b := startSite(t, binary, 0), newSite(t, binary)
	for _, name := range []string{"ca/root.key", "ca/root.crt"} {
		copyFile(t, filepath.Join(a.state, name), filepath.Join(b.state, name))
	}
	b.up("--autosign", "m*", "--name", "second")
	rule := fmt.Sprintf("events: [{name: full, when: 'disk[%q].percent > 80', every: 1s}]\n", disk)
	m := a.minion("m01", "--overlord", b.address, "--config", a.write("m01.yaml", rule))
	a.await(1)
	b.await(1)
	has := func(s *site, texts ...string) {
		t.Helper()
		s.until("an overlord has "+strings.Join(texts, " and "), func() bool {
			out := s.root.run("events").exits(0).out.String()
			for _, x := range texts {
				if strings.Count(out, x) != 1 {
					return false
				}
			}
			return true
		})
	}
	if err := os.WriteFile(disk+"/f", make([]byte, 900<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	has(a, "  warning  m01")
	has(b, "  warning  m01")
	a.overlord.kill()
	if err := os.Remove(disk + "/f"); err != nil {
		t.Fatal(err)
	}
	m.awaitSaid("no longer")
	has(b, "  warning  m01", "  ok       m01")
	a.up()
	has(a, "  warning  m01", "  ok       m01")
}
