package simtest

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/front/document"
)

// wantOutcomes checks the outcomes in a list of jobs, the newest first.
func (u *user) wantOutcomes(flags, want string) {
	u.site.t.Helper()
	c := u.try("job list -o jsonl " + flags)
	if isAtSite := strings.Contains(c.err.String(), "keeps its own history"); !isAtSite {
		c.exits(0)
	}
	var got []string
	for _, job := range decode[document.JobSummary](c) {
		got = append(got, job.Outcome)
	}
	if strings.Join(got, " ") != want {
		u.site.t.Errorf("job list %s has the outcomes %q; want %q", flags, got, want)
	}
}

func TestJobListShowsTheOutcomeOfOneMachine(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", "- {operators: clerk, read: jobs, targets: m01}\n")
		s.start(1)
		s.away("m03")
		low, clerk := s.sub("low"), s.login("clerk")
		low.minion("low-1")
		low.Await(1)
		s.root.do("map build")
		s.root.ends(3, "call m01,m03,low-1 --delegate test.ping")
		s.root.ends(3, "call m01,m03,low-1 --delegate file.read "+s.path("missing"))

		s.root.wantOutcomes("m01", "failed ok")
		s.root.wantOutcomes("m03", "unreachable unreachable")
		s.root.wantOutcomes("low-1", "failed ok")
		low.root.wantOutcomes("low-1", "failed ok")
		clerk.wantOutcomes("m01", "failed ok")
		clerk.wantOutcomes("m03", "")
		clerk.do("job list m01").prints("done, 1 answered").lacks("unreachable")

		s.root.do("job list m01").prints(" OUTCOME\n", " failed\n", " ok\n")
		s.root.do("job list m01 -o csv").prints(",outcome", ",failed")
		for _, list := range []string{"job list", "job list m0*", "job list m01 m03"} {
			s.root.do(list).prints("ARGUMENTS\n")
			s.root.do(list + " -o csv").lacks("outcome")
		}
	})
}

func TestJobListHidesOnlySuccessfulRuns(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.away("m02")
		s.root.do("call m01 test.ping")
		s.root.do("schedule set read m01,m02 --every 1m --spread 0s --timeout 5s file.read " + s.path("flag"))
		s.bubble.Pass(90 * time.Second)
		s.root.do("schedule set alone m01 --every 1m --spread 0s test.ping")
		s.write("flag", "")
		s.bubble.Pass(15 * time.Minute)

		s.root.wantOutcomes("m01 --limit 4", "ok ok ok ok")
		s.root.wantOutcomes("m01 --hide-ok-runs --limit 1", "failed")
		s.root.wantOutcomes("m01 --hide-ok-runs", "failed ok")
		s.root.do("job list m01 --hide-ok-runs").prints("test.ping", "schedule read").lacks("schedule alone")
		s.root.do("job list").prints("schedule alone")
		s.root.do("job list --hide-ok-runs").prints("1 answered, 1 unreachable").lacks("schedule alone")
	})
}
