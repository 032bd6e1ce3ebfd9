//go:build system

package logs

import (
	"context"
	"errors"
	"log/slog"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/testing/fleettest/box"
	"dominion/module"
)

// TestFleetJournal reads what the journal of a real systemd has.
func TestFleetJournal(t *testing.T) {
	b := box.New(t, map[string]string{
		"boot-talks.service": "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c 'echo hello one; echo \"<3>bad thing\"; echo hello two'\n",
		"boot-other.service": "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c 'echo from another'\n",
	})
	m := machine{args: []string{"--directory=" + b.Run + "/log/journal"}}
	b.Do("journalctl", "--sync")
	for _, test := range []struct {
		name  string
		in    JournalIn
		want  []string // lines end so
		lines int      // -1: any number
	}{
		{"unit", JournalIn{Unit: "boot-talks.service", Priority: "debug", Grep: "hello|bad", Lines: 100}, []string{"hello one\n", "bad thing\n", "hello two\n"}, 3},
		{"priority", JournalIn{Unit: "boot-talks.service", Priority: "err", Lines: 100}, []string{"bad thing\n"}, 1},
		{"last", JournalIn{Unit: "boot-talks.service", Priority: "debug", Grep: "^hello", Lines: 1}, []string{"hello two\n"}, 1},
		{"grep", JournalIn{Grep: "from anothe[r]", Priority: "debug", Lines: 100}, []string{"from another\n"}, 1},
		{"nothing", JournalIn{Grep: "no such words", Priority: "debug", Lines: 100}, nil, 0},
		{"since", JournalIn{Since: time.Hour, Priority: "debug", Lines: 1000}, []string{"hello one\n"}, -1},
		{"identifier", JournalIn{Identifier: "sh", Priority: "debug", Lines: 1000}, []string{"hello one\n", "from another\n"}, -1},
	} {
		got, err := m.journal(t.Context(), nil, test.in)
		if err != nil || test.lines >= 0 && got.Lines != test.lines {
			t.Errorf("%s: %d lines, %v; want %d:\n%s", test.name, got.Lines, err, test.lines, got.Text)
		}
		for _, want := range test.want {
			if !strings.Contains(string(got.Text), want) {
				t.Errorf("%s: no %q in\n%s", test.name, want, got.Text)
			}
		}
	}
	wantNoSearchesFound(t, b, m)
	wantUntilEndsTheRange(t, b, m)

	out := make(live, 16)
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	ended := make(chan error, 1)
	go func() {
		_, err := m.journal(ctx, &module.Env{Stdout: out}, JournalIn{Unit: "boot-talks.service", Grep: "^hello", Priority: "debug", Lines: 1, Follow: time.Hour})
		ended <- err
	}()
	if got := <-out; !strings.HasSuffix(got, "hello two\n") {
		t.Errorf("followed: %q", got)
	}
	b.Do("systemctl", "restart", "boot-talks.service")
	for all := ""; strings.Count(all, "hello two") == 0; {
		all += <-out
	}
	mine := errors.New("withdrawn")
	cancel(mine)
	if err := <-ended; !errors.Is(err, mine) {
		t.Errorf("%v; want the cause", err)
	}
	if _, err := m.journal(t.Context(), nil, JournalIn{Priority: "debug", Lines: 1, Follow: 300 * time.Millisecond}); err != nil {
		t.Errorf("followed to its end: %v", err)
	}
}

func TestNoJournal(t *testing.T) {
	if _, err := exec.LookPath("journalctl"); err != nil {
		t.Skipf("SKIPPED %s: %v (Debian: systemd)", t.Name(), err)
	}
	got, err := machine{args: []string{"--directory=" + t.TempDir()}}.journal(t.Context(), nil, JournalIn{Priority: "debug", Lines: 5})
	if call.CodeOf(err) != call.Failed || !strings.Contains(err.Error(), "has no systemd journal") {
		t.Errorf("%+v, %v", got, err)
	}
}

// wantNoSearchesFound logs one real hit, and then searches for it as an agent and sudo log them.
func wantNoSearchesFound(t *testing.T, b *box.Box, m machine) {
	const search = "log.journal grep='Out of memory'"
	var messages strings.Builder
	messages.WriteString("Out of memory: real\n")
	text, json := slog.New(slog.NewTextHandler(&messages, nil)), slog.New(slog.NewJSONHandler(&messages, nil))
	text.Info("order starts", "line", search)
	json.Info("step ended", "line", search)
	text.Info("order starts", "line", "grep 'Out of memory' /var/log/syslog")
	text.Info("order starts", "line", "service.restart nginx")
	messages.WriteString("ann : USER=root ; COMMAND=/usr/bin/dominion call * " + search)
	b.Do("sh", "-ec", `printf '%s\n' "$0" | logger -t dominion; journalctl --sync`, messages.String())

	for _, test := range []struct {
		in    JournalIn
		lines int
		has   string
	}{
		{JournalIn{Grep: "Out of memory", Lines: 1}, 1, "real"},
		{JournalIn{Grep: "out of memory", Lines: 9}, 1, "real"},
		{JournalIn{Grep: "Out Of Memory", Lines: 9}, 0, ""},
		{JournalIn{Grep: `(*UTF)no such words|Out of (m)e\1\Qory`, Lines: 9}, 1, "real"},
		{JournalIn{Grep: "restart nginx", Lines: 9}, 1, "order starts"},
		{JournalIn{Grep: "Out of memory", Identifier: "dominion", Lines: 9}, 5, search},
	} {
		test.in.Priority = "debug"
		got, err := m.journal(t.Context(), nil, test.in)
		if err != nil || got.Lines != test.lines || !strings.Contains(string(got.Text), test.has) {
			t.Errorf("journal(%+v) = %v\n%s\nwant %d lines with %q", test.in, err, got.Text, test.lines, test.has)
		}
	}

	_, err := m.journal(t.Context(), nil, JournalIn{Grep: "open(", Priority: "debug", Lines: 1})
	if err == nil || !strings.Contains(err.Error(), `"open("`) {
		t.Errorf("error = %v; want it to quote the pattern as it was given", err)
	}
}

func wantUntilEndsTheRange(t *testing.T, b *box.Box, m machine) {
	b.Do("sh", "-ec", "logger -t timed first; logger -t timed second; journalctl --sync; sleep 2")
	between := time.Now().Add(-2 * time.Second) // The method counts back from its own, later start.
	b.Do("sh", "-ec", "logger -t timed third; journalctl --sync")
	for _, test := range []struct {
		in    JournalIn
		lines int
	}{
		{JournalIn{Lines: 9}, 2},
		{JournalIn{Lines: 1}, 1},
		{JournalIn{Lines: 9, Since: time.Hour}, 2},
		{JournalIn{Lines: 1, Since: time.Hour, Grep: "d$"}, 1},
	} {
		test.in.Identifier, test.in.Priority, test.in.Until = "timed", "debug", time.Since(between)
		got, err := m.journal(t.Context(), nil, test.in)
		if err != nil || got.Lines != test.lines || !strings.HasSuffix(string(got.Text), "second\n") {
			t.Errorf("journal(%+v) = %v\n%s\nwant %d lines, up to the second", test.in, err, got.Text, test.lines)
		}
	}
	if got, err := m.journal(t.Context(), nil, JournalIn{Priority: "debug", Lines: 9, Until: 24 * time.Hour}); err != nil || got.Lines > 0 {
		t.Errorf("before the first entry: %v\n%s", err, got.Text)
	}
}
