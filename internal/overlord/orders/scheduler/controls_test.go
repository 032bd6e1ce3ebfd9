package scheduler

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

func (s *site) asLocalRoot() context.Context {
	root := pki.Identity{Role: pki.Operator, Name: caller.Root}
	return caller.With(s.t.Context(), caller.Caller{Identity: root, Local: true})
}

func (s *site) pausePing() {
	req := &apipb.PauseScheduleRequest{Name: "ping", Reason: "move"}
	_, err := s.PauseSchedule(s.asLocalRoot(), req)
	s.must(err)
}

func (s *site) resumePing() error {
	_, err := s.ResumeSchedule(s.asLocalRoot(), &apipb.ResumeScheduleRequest{Name: "ping"})
	return err
}

func (s *site) wantInNotices(text string, want bool) {
	s.t.Helper()
	if strings.Contains(fmt.Sprint(s.Notices()), text) != want {
		s.t.Errorf("notices are %v; want %q in them: %v", s.Notices(), text, want)
	}
}

func TestPauseMissesNoRunAndOutlastsARestart(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.pausePing()
		s.wantInNotices("ping may still run on m[1,2]", true)
		s.restart()
		s.pass(3 * day)
		s.wantInNotices("by root (move); to resume it: dominion schedule resume ping", true)

		s.must(s.resumePing())
		s.pass(time.Hour)
		if d := s.describePing(); d.State != active || len(d.Runs) > 0 || len(s.Notices()) != 1 {
			t.Errorf("after the pause: %s, runs %v, notices %v", d.State, d.Runs, s.Notices())
		}
		s.wantInNotices("ann, who has no valid login", true)
	})
}

func TestRunThatAPauseCutShortIsNotMissed(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.pass(day)
		s.report("m1", "m1", call.OK)
		s.pausePing()
		s.must(s.resumePing())
		s.pass(time.Hour)
		s.want("1 ok, 0 failed, 0 missed, map[]")
	})
}

func TestNeitherResumeNorSignatureUndoesTheOtherStop(t *testing.T) {
	for name, end := range map[string]func(*site){
		"revocation": func(s *site) { s.Revoke(s.t.Context(), []string{"ping"}) },
		"lease": func(s *site) {
			s.teams = []string{"db"}
			s.pass(time.Second)
			s.must(s.set("ping", 365*day))
			s.pass(31 * day)
		},
		"expiry": func(s *site) {
			s.pass(time.Second)
			s.must(s.set("ping", 2*day))
			s.pass(3 * day)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.pausePing()
				end(s)
				if err := s.resumePing(); call.CodeOf(err) != call.Conflict {
					t.Errorf("resume = %v; want a conflict", err)
				}

				s.pass(time.Second)
				s.must(s.set("ping", day))
				if e := s.find("ping"); e.State != paused || len(e.allowed) > 0 {
					t.Errorf("the new version is %s on %v; want it paused", e.State, e.allowed)
				}
				s.must(s.resumePing())
			})
		})
	}
}

func TestStatusWarnsWhileAScheduleFails(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		for _, code := range []call.Code{call.Failed, call.OK} {
			s.pass(day)
			s.report("m1", "m1", code)
			s.wantInNotices("ping fails on 1 machine", code != call.OK)
		}
	})
}

func TestLossByRenamesLastsUntilTheNextSignature(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		for _, r := range []storage.Rename{{Job: "1", Old: "m2", New: "x1"}, {Job: "2", Old: "x1", New: "x2"}} {
			s.pass(time.Second)
			s.must(s.Storage.AdvanceRename(t.Context(), r, storage.RenameDone))
		}
		s.Fleet.Load([]string{"m1", "x2"}, nil)
		s.restart()
		s.pass(time.Second)
		s.wantInNotices("ping no longer covers x2 after a rename", true)

		s.must(s.set("ping", 365*day))
		s.wantInNotices("after a rename", false)
	})
}

func TestRedactionCoversPastOpenAndComingRuns(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		leak := func(machines ...string) {
			for _, name := range machines {
				report := schedules.Report{Runs: []schedules.Run{{
					Schedule: s.find("ping").ID, Slot: time.Now().Truncate(day), Machine: name, Code: call.Failed,
					Detail: "hunter2", Output: []byte(`"hunter2"`),
				}}}
				s.must(s.receiveReport(t.Context(), pki.Identity{Role: pki.Minion, Name: name}, report))
			}
			s.pass(time.Second)
		}
		for _, machines := range [][]string{{"m1", "m2"}, {"m1", "m2"}, {"m1"}} {
			s.pass(day)
			leak(machines...)
		}

		resp, err := s.RedactSchedule(s.asLocalRoot(), &apipb.RedactScheduleRequest{Name: "ping"})
		if err != nil || resp.Runs != 2 {
			t.Fatalf("RedactSchedule = %v, %v; want 2 runs", resp, err)
		}
		leak("m2")
		s.restart()
		s.must(s.set("ping", 365*day))
		s.pass(day)
		leak("m1", "m2")

		head, _ := s.Storage.DB.Checkpoint()
		for row, err := range s.Storage.DB.LogRows(t.Context(), 0, head.Size) {
			if err != nil || strings.Contains(string(row.Leaf), "hunter2") || strings.Contains(string(row.Note), "test.ping") {
				t.Errorf("record %d is %q with the note %q, %v", row.Index, row.Leaf, row.Note, err)
			}
		}
		for _, run := range s.describePing().Runs {
			id, err := call.ParseJobID(run.Job)
			s.must(err)
			for g, err := range s.Storage.DB.Results(t.Context(), id, 0) {
				if err != nil || strings.Contains(g.Detail+string(g.Output), "hunter2") {
					t.Errorf("a result is %+v, %v", g, err)
				}
			}
		}
	})
}
