package rules

import (
	"fmt"
	"log/slog"
	"testing"

	"dominion/internal/machine/event"
)

func TestReportFollowsTheTextOfAProblem(t *testing.T) {
	s := OpenSpool(nil, func([]byte) error { return nil }, func() {}, slog.New(slog.DiscardHandler))
	report := func(level event.Level, text string, want int64) {
		t.Helper()
		s.Report("a", level, text)
		if _, got := s.Feed(); got != want {
			t.Errorf("after %q there are %d events; want %d", text, got, want)
		}
	}

	report(event.OK, "fine", 0)
	report(event.Warning, "one file", 1)
	report(event.Warning, "one file", 1)
	for i := range int64(20) {
		report(event.Warning, fmt.Sprint("failed at ", i), 1+min(i+1, maxAlike))
	}
	report(event.Warning, "another file", 2+maxAlike)
}

func TestUpgradeDoesNotReportARewordedProblemAgain(t *testing.T) {
	var saved []byte
	save := func(b []byte) error {
		saved = b
		return nil
	}
	for _, step := range []struct {
		version string // Older files have none.
		level   event.Level
		text    string
		want    int64
	}{
		{"", event.Warning, "/etc/a is no file", 1},
		{"2", event.Warning, `"/etc/a" is not a file`, 1},
		{"2", event.Warning, `"/etc/a" is not a file`, 1},
		{"2", event.Warning, `"/etc/a" is empty`, 2},
		{"3", event.Warning, `"/etc/b" is empty`, 3},
		{"4", event.Critical, `"/etc/b" has no content`, 4},
	} {
		s := OpenSpool(saved, save, func() {}, slog.New(slog.DiscardHandler))
		s.Version = step.version
		s.Report("a", step.level, step.text)
		if _, got := s.Feed(); got != step.want {
			t.Errorf("after %q of version %q there are %d events; want %d", step.text, step.version, got, step.want)
		}
	}
}
