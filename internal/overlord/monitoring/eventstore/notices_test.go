package eventstore

import (
	"strings"
	"testing"

	"dominion/api/apipb"
)

// runNotices restarts the keeper as a version, and returns the number of events that some rounds of notices raise. The
// delay for a new wording passes after each round.
func (s *scene) runNotices(version string, rounds ...string) int64 {
	s.t.Helper()
	s.Config.Version = version
	s.Keeper = &Keeper{Core: s.Core, fresh: make(chan struct{})}
	s.must(s.Open(s.t.Context()))

	before, _ := s.Newest()
	for _, round := range rounds {
		var notices []*apipb.Notice
		for text := range strings.SplitSeq(round, " | ") {
			notices = append(notices, &apipb.Notice{Subject: "hooks", Level: apipb.NoticeWarning, Text: text})
		}
		s.must(s.RaiseNotices(s.t.Context(), notices))
		for open := range s.ListProblems(Scope{Prefix: noticePrefix}) {
			open.staleSince = open.staleSince.Add(-calmTime)
		}
		s.must(s.RaiseNotices(s.t.Context(), notices))
	}
	after, _ := s.Newest()
	return after - before
}

func TestUpgradeRaisesOnlyNewProblems(t *testing.T) {
	t.Parallel()
	const stored = "/etc/a is no program | 2 alerts wait"
	const reworded = `"/etc/a" is not executable | 3 alerts are queued`
	for _, tt := range []struct {
		name    string
		version string
		rounds  []string
		want    int64
	}{
		{"other words", "2", []string{reworded}, 0},
		{"one part is slow to report", "2", []string{"3 alerts are queued", reworded}, 0},
		{"another file", "2", []string{`"/etc/b" is not executable | 3 alerts are queued`}, 1},
		{"one more problem", "2", []string{reworded + " | the directory is unsafe"}, 1},
		{"a later change", "2", []string{reworded, `"/etc/a" is empty | 3 alerts are queued`}, 1},
		{"a restart without an upgrade", "1", []string{reworded}, 1},
	} {
		s := newScene(t)
		s.runNotices("1", stored)
		if got := s.runNotices(tt.version, tt.rounds...); got != tt.want {
			t.Errorf("%s: %d new events; want %d", tt.name, got, tt.want)
		}
		if got := s.runNotices(tt.version, tt.rounds[len(tt.rounds)-1]); got != 0 {
			t.Errorf("%s: %d new events after one more restart; want none", tt.name, got)
		}
	}
}
