package simtest

import (
	"os"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
)

// leaveUnstored makes a stop that the store does not take, and kills the overlord.
func (s *site) leaveUnstored(line string) {
	s.t.Helper()
	s.Faults.FailAll("store.(*DB).Update")
	s.root.ends(1, line).tells("even after a restart")
	s.Kill()
	s.Faults.Mend()
}

// An overlord that runs without the file stands in for another host.
func TestUnstoredStopIsSkippedOnlyIfStoredOrSuperseded(t *testing.T) {
	const (
		set   = "schedule set x m01 --every 12h -- true"
		pause = "schedule pause x"
		rest  = "maintenance set m01 --for 3h"
	)
	for _, c := range []struct {
		stop, action string
		meanwhile    []string
		isRedone     bool
	}{
		{stop: "job cancel JOB", action: "job.cancel", meanwhile: []string{"job cancel JOB"}},
		{stop: "job cancel JOB", action: "job.cancel", meanwhile: []string{"job pause JOB"}, isRedone: true},
		{stop: "job pause JOB", action: "job.pause", meanwhile: []string{"job pause JOB", "job resume JOB"}},
		{stop: pause, action: "schedule.pause", meanwhile: []string{pause, "schedule resume x"}},
		{stop: pause, action: "schedule.pause", meanwhile: []string{"schedule remove x", set}},
		{stop: pause, action: "schedule.pause", meanwhile: []string{set}, isRedone: true},
		{stop: "schedule remove x", action: "schedule.end", meanwhile: []string{set}},
		{stop: "schedule remove x", action: "schedule.end", isRedone: true},
		{stop: rest, action: "maintenance.begin", meanwhile: []string{rest, "maintenance remove m01"}},
		{stop: rest, action: "maintenance.begin", meanwhile: []string{"maintenance set m01 --for 9h"}},
		{stop: rest, action: "maintenance.begin", meanwhile: []string{"maintenance set m02 --for 1h"}, isRedone: true},
		{stop: "operator remove bob", action: "revoked", meanwhile: []string{"operator remove bob", "LOGIN"}},
		{stop: "machines remove m02", action: "revoked", isRedone: true},
	} {
		t.Run(c.stop+" before "+strings.Join(c.meanwhile, ", "), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				s.start(3)
				s.login("bob")
				s.root.do("schedule set x m01 --every 24h -- true")
				job := s.root.do("run m* --batch 1 --pause 1h --async -- true").word()
				s.bubble.Pass(5 * time.Second)
				s.leaveUnstored(strings.ReplaceAll(c.stop, "JOB", job))
				notes, err := os.ReadFile(s.path("overlord/stops"))
				noError(t, err)
				noError(t, os.Remove(s.path("overlord/stops")))

				s.Up()
				s.bubble.Pass(time.Minute)
				for _, line := range c.meanwhile {
					if line == "LOGIN" {
						noError(t, os.RemoveAll(s.path("home-bob")))
						s.login("bob")
					} else {
						s.root.do(strings.ReplaceAll(line, "JOB", job))
					}
				}

				countRecords := func() int {
					return strings.Count(s.root.do("audit list -o jsonl --action "+c.action).out.String(), "\n")
				}
				want := countRecords()
				if c.isRedone {
					want++
				}
				for _, start := range []string{"first", "second"} { // The second one finds the stop stored.
					s.Down()
					s.write("overlord/stops", string(notes))
					s.Up()
					if got := countRecords(); got != want || fleettest.Exists(s.path("overlord/stops.damaged")) {
						t.Errorf("the %s start leaves %d records; want %d, and no damage", start, got, want)
					}
				}
			})
		})
	}
}

func TestUnstoredStopsApplyToARestoredStore(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		bob := s.login("bob")
		held := bob.do("run m01 --at +2h -- true").word()
		s.root.do("backup backup.tar.gz")
		lost := bob.do("run m01 --at +2h -- true").word()
		s.bubble.Pass(5 * time.Second)
		s.leaveUnstored("operator remove bob")

		s.restore("--replace").exits(0)
		s.Up()
		s.root.sees("status", "RESTORE")
		s.root.do("audit list --action job.cancel").prints(held, lost)
		s.root.do("audit list --action revoked").prints("operator/bob")
	})
}

func TestUnstoredCancellationSaysWhatASecondOneDoes(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		list := s.beginHeldSteps("m01")
		s.Faults.FailAll("store.(*DB).Update")
		defer s.Faults.Mend()
		s.root.ends(1, "job cancel "+list.job).tells("not stored yet", "again on this host would stop them")
		list.last.once(1)
		s.root.ends(1, "job cancel "+list.job).tells("not stored yet", "NO CLEANUP")
		s.Until("the cleanup is stopped", func() bool { return len(list.last.Stops()) == 1 })
	})
}

func TestStatusWarnsOfStopsThatWereNotApplied(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.Down()
		s.write("overlord/stops", `[{"kind":"unknown","actor":"local/root"}]`)
		s.Up()
		s.root.try("status").prints("stops.damaged")
	})
}
