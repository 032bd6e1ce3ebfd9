package rules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/modules/check"
	"dominion/internal/text/config"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// parse reads rules as minion.yaml has them.
func parse(t *testing.T, text string) (Set, error) {
	t.Helper()
	list, err := config.Parse[struct {
		Events []Rule `yaml:"events"`
	}]("f", []byte("events:\n"+text))
	if err != nil {
		return Set{}, err
	}
	return Compile(list.Events)
}

func TestCompile(t *testing.T) {
	s, err := parse(t, `
- {name: a, when: 'disk["/"].percent > 80', critical: 'disk["/"].percent > 95 || memory.percent > 99'}
- {name: b, check: check_http -H localhost, every: 5m}
- {name: c, check: [check_http, -u, "/a b"], for: 1h}
`)
	must(t, err)
	if s.Len() != 3 || s.rules[0].every != whenEvery || s.rules[1].every != 5*time.Minute || s.rules[2].every != checkEvery ||
		!slices.Equal(s.rules[1].check, []string{"check_http", "-H", "localhost"}) || s.rules[2].check[2] != "/a b" {
		t.Errorf("%+v", s.rules)
	}
	if got := s.rules[0].needs(); !slices.Equal(got, []string{"disk:/", "disk:/", "memory"}) {
		t.Errorf("needs %q", got)
	}
	for text, want := range map[string]string{
		`- {when: "uptime > 1"}`:                                                "line:2: key \"name\"",
		`- {name: a b, when: "uptime > 1"}`:                                     "not a valid rule name",
		`- {name: a}`:                                                           "either a condition (when or critical) or a check",
		`- {name: a, when: "uptime > 1", check: check_x}`:                       "either",
		`- {name: a, check: ../x}`:                                              "not a valid plugin name",
		`- {name: a, when: "uptime > 1", level: ok}`:                            `key "level"`,
		`- {name: a, critical: "uptime > 1", level: warning}`:                   `key "level"`,
		`- {name: a, when: "uptime > 1", every: 10ms}`:                          `key "every"`,
		`- {name: a, when: "uptime > 1", every: soon}`:                          "expected a duration",
		`- {name: a, when: "uptime + 1.0"}`:                                     "is a decimal number",
		`- {name: a, when: [x]}`:                                                "expected a single value",
		`- {name: a, check: "check_x 'a b'"}`:                                   "f:2: key \"check\": shell syntax is not",
		"- {name: a, when: \"uptime > 1\"}\n- {name: a, when: \"uptime > 2\"}":  "duplicate rule name",
		strings.Repeat("- {name: a, when: \"uptime > 1\"}\n", MaxRules+1):       "the limit is 64",
		"- {name: a, when: \"uptime > 1\"}\n- name: b\n  when: cpu.usr > 1\n":   `line:4: key "when": unknown metric cpu.usr (character 4); did you mean: cpu.user`,
		"- {name: a, when: \"uptime > 1\"}\n- {name: b, wen: \"uptime > 1\"}\n": `f:3: key "wen"`,
	} {
		if _, err := parse(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", text, err, want)
		}
	}
}

func TestState(t *testing.T) {
	const ok, warn, crit = event.OK, event.Warning, event.Critical
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name  string
		hold  time.Duration
		found []event.Level // once a minute
		want  string        // minute, level, and since when
	}{
		{"at once", 0, []event.Level{ok, warn, warn, crit, ok}, "1 warning 1, 3 critical 3, 4 ok 4"},
		{"for a while", 2 * time.Minute, []event.Level{ok, warn, warn, warn, ok, ok, ok}, "3 warning 1, 6 ok 4"},
		{"too short", 2 * time.Minute, []event.Level{ok, warn, warn, ok, warn, warn, ok}, ""},
		{"it grows meanwhile", 2 * time.Minute, []event.Level{warn, crit, crit}, "2 critical 0"},
		{"it changes its mind", 2 * time.Minute, []event.Level{warn, warn, warn, ok, crit, crit, crit}, "2 warning 0, 6 critical 4"},
	} {
		s := new(state)
		var got []string
		for i, l := range c.found {
			if since, changed := s.see(l, begin.Add(time.Duration(i)*time.Minute), c.hold); changed {
				got = append(got, fmt.Sprintf("%d %s %.0f", i, l, since.Sub(begin).Minutes()))
			}
		}
		if g := strings.Join(got, ", "); g != c.want {
			t.Errorf("%s: %q; want %q", c.name, g, c.want)
		}
	}
}

// A rule that goes to and fro does not flood anybody, and how it ends is told.
func TestFlapping(t *testing.T) {
	s, now, n := new(state), time.Now(), 0
	see := func(l event.Level) {
		now = now.Add(time.Second)
		if _, changed := s.see(l, now, 0); changed {
			n++
		}
	}
	for i := range 3600 {
		see(event.Level(i % 2))
	}
	if n != maxChanges {
		t.Errorf("%d events in an hour; want %d", n, maxChanges)
	}
	for range 11 * 60 {
		see(event.Critical)
	}
	if s.level != event.Critical {
		t.Errorf("after 11 minutes of critical it counts as %s", s.level)
	}
}

// disk is where a spool is kept.
type disk struct {
	text  []byte
	full  bool
	wakes int
}

func (d *disk) open() *Spool {
	return OpenSpool(d.text, func(b []byte) error {
		if d.full {
			return errors.New("no space left")
		}
		d.text = slices.Clone(b)
		return nil
	}, func() { d.wakes++ }, slog.New(slog.DiscardHandler))
}

func raise(s *Spool, name string, l event.Level) {
	now := time.Now()
	s.Raise(event.Event{Name: name, Level: l, Text: "x", Time: now, Since: now})
}

func TestSpool(t *testing.T) {
	d := new(disk)
	s := d.open()
	id, next := s.Feed()
	raise(s, "old", event.Critical)
	for range maxKept {
		raise(s, "new", event.Warning)
		raise(s, "new", event.OK)
	}
	d.full = true
	raise(s, "disk", event.Critical) // the disk is full, and that is to be told
	got, err := s.Read(0, 1000)
	must(t, err)
	if len(got) != maxKept || got[0].Name != "old" || got[len(got)-1].Name != "disk" || d.wakes != 2*maxKept+2 || next != 0 {
		t.Errorf("%d events, from %s to %s, %d wakes", len(got), got[0].Name, got[len(got)-1].Name, d.wakes)
	}
	if two, _ := s.Read(got[1].Index, 2); len(two) != 2 || two[0].Index != got[1].Index {
		t.Errorf("a page is %+v", two)
	}
	d.full = false
	s = d.open()
	if again, _ := s.Feed(); again != id || s.level("old") != event.Critical || s.level("new") != event.OK || s.level("none") != event.OK {
		t.Errorf("opened again: feed %s, was %s; levels %s, %s", again, id, s.level("old"), s.level("new"))
	}
	must(t, s.Renew())
	if again, _ := s.Feed(); again == id {
		t.Error("a renewed feed has the old id")
	}
	s.retire(map[string]bool{"new": true})
	if s.level("old") != event.OK {
		t.Error("the event of a rule that is gone stays")
	}
	d.text = []byte(`{"events": [{"name": "../x"}]}`)
	if got, _ := d.open().Read(0, 10); len(got) != 0 {
		t.Errorf("what does not hold is read: %+v", got)
	}
}

// A condition over the real figures, and a plugin whose answer changes.
func TestWatcher(t *testing.T) {
	dir := t.TempDir()
	answer := func(text string) {
		t.Helper()
		must(t, os.WriteFile(dir+"/check_it~", []byte("#!/bin/sh\n"+text+"\n"), 0o755))
		must(t, os.Rename(dir+"/check_it~", dir+"/check_it"))
	}
	answer("echo bad; exit 2")
	set, err := parse(t, `
- {name: up, when: 'uptime > 0', every: 1s, text: it runs}
- {name: gone, when: 'disk["/no/where"].percent > 1', every: 1s}
- {name: it, check: check_it, every: 1s}
- {name: none, check: check_none, every: 1s}
- {name: quiet, when: 'uptime < 0', every: 1s}
`)
	must(t, err)
	events := make(chan struct{}, 100)
	s := OpenSpool(nil, func([]byte) error { return nil }, func() { events <- struct{}{} }, slog.New(slog.DiscardHandler))
	w := Watcher{Set: set, Spool: s, Plugins: check.Plugins{Dir: dir}, Log: slog.New(slog.DiscardHandler)}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); w.Run(ctx) }()
	for range 4 {
		<-events
	}
	answer("echo fine again; exit 0")
	<-events
	stop()
	<-done
	got, err := s.Read(0, 100)
	must(t, err)
	found := map[string]string{}
	for _, e := range got {
		found[e.Name] += fmt.Sprintf("%s: %s;", e.Level, e.Text)
	}
	for name, want := range map[string]string{
		"up": "warning: it runs;", "it": "critical: bad;ok: fine again;", "quiet": "",
		"gone": `unknown: disk["/no/where"].percent > 1: no such key: /no/where; disk:/no/where: no file system with a non-zero size is mounted there, or it is not responding;`,
		"none": "unknown: plugin check_none not found in " + dir + "; check.list shows the plugins;",
	} {
		if found[name] != want {
			t.Errorf("events of %s: %q; want %q", name, found[name], want)
		}
	}
}

// Without rules nothing runs.
func TestNoRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := new(disk)
		s := d.open()
		raise(s, "was", event.Warning)
		(&Watcher{Spool: s, Log: slog.New(slog.DiscardHandler)}).Run(t.Context())
		if s.level("was") != event.OK {
			t.Error("the event of a rule that is gone stays")
		}
	})
}

func FuzzSpool(f *testing.F) {
	d := new(disk)
	raise(d.open(), "a", event.Warning)
	f.Add(d.text)
	f.Fuzz(func(t *testing.T, b []byte) {
		s := (&disk{text: b}).open()
		raise(s, "b", event.Critical)
		got, _ := s.Read(0, 1<<20)
		if _, err := json.Marshal(got); err != nil {
			t.Error(err)
		}
	})
}
