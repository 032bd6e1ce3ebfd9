package simtest

import (
	"strings"
	"testing"
	"time"
)

// checkReasons wants the status and the start of the reason of each machine, as "failed unknown".
func (s *site) checkReasons(job string, want map[string]string) {
	s.t.Helper()
	s.root.try("job watch " + job)
	results := s.readResults(job)
	for _, r := range results {
		if !strings.HasPrefix(r.Status+" "+r.Reason, want[r.Machine]) {
			s.t.Errorf("%s is %s: %s; want %s", r.Machine, r.Status, r.Reason, want[r.Machine])
		}
	}
	if len(results) != len(want) {
		s.t.Errorf("the results are %v; want %v", results, want)
	}
}

func TestRestoredRolloutAsksItsLaterStages(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(3)
		offline, low := s.minion("m04"), s.sub("low")
		low.minion("low-1")
		low.Await(1)
		s.root.do("map build")
		ran := s.ledger("ran")
		job := s.root.do("run m0*,low-1 --delegate --batch 1 --pause 1m --async --shell --", ran.Line).word()
		s.Until("the first stage has run", func() bool { return len(ran.Runs()) == 1 })
		s.root.do("backup backup.tar.gz")
		s.bubble.Pass(150 * time.Second)
		offline.stop()

		s.restoreInPlace()
		s.Await(4)
		s.root.do("recover --confirm")
		s.checkReasons(job, map[string]string{
			"low-1": "answered", "m01": "answered", "m02": "answered", "m03": "skipped cancelled",
			"m04": "unreachable session lost",
		})

		s.root.do("job rerun "+job+" --", ran.Line).tells("left out m04,", "again on 1 machine: m03")
		ran.once(4)
	})
}

func TestRerunLeavesOutWhatJournalsHaveForgotten(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		ran := s.ledger("ran")
		job := s.root.do("run m01 --wait-for 2m --async --shell --", ran.Line).word()
		s.root.do("backup backup.tar.gz")
		s.minion("m01")
		s.bubble.Pass(15 * time.Minute)
		s.root.do("run m01 --shell --", s.ledger("other").Line) // The journal forgets when it gets an order.

		s.restoreInPlace()
		s.Await(1)
		s.root.do("recover --confirm")
		s.checkReasons(job, map[string]string{"m01": "failed unknown"})

		for _, line := range []string{"job rerun " + job, "run m* --shell --rerun " + job} {
			told := s.root.try(line+" --", ran.Line).exits(4).tells("--include-unknown").err.String()
			if strings.Count(told, "left out m01,") != 1 {
				t.Errorf("%s tells %q; want m01 named once", line, told)
			}
		}
		ran.once(1)

		s.root.ends(3, "run m* --shell --include-unknown --rerun "+job+" -- false").tells("exit 1").neverTells("left out")
		s.root.do("job rerun --include-unknown "+job+" --", ran.Line).neverTells("left out")
		if len(ran.Runs()) != 2 {
			t.Errorf("it ran on %q; want one more run", ran.Runs())
		}
		s.root.ends(2, "run m* --include-unknown -- true").tells("requires --rerun")
	})
}

func TestRerunThatARestoreHasLostIsNotRepeated(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.away("m02")
		ran := s.ledger("ran")
		job := s.root.do("run m01,m02 --async --shell --", ran.Line).word()
		s.root.ends(3, "job watch "+job)
		s.root.do("backup backup.tar.gz")
		s.minion("m02")
		s.Await(2)
		s.root.do("job rerun "+job+" --", ran.Line)

		s.bubble.Pass(time.Minute)
		s.restoreInPlace()
		s.Await(2)
		s.root.do("recover --confirm")
		s.root.try("job rerun "+job+" --", ran.Line).exits(4).tells("left out m02,", "--include-unknown")
		ran.once(2)
	})
}

func TestTimedOrderThatStillWaitsAfterARestoreIsSkipped(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		low := s.sub("low")
		low.minion("low-1")
		low.Await(1)
		s.root.do("map build")
		ran := s.ledger("ran")
		job := s.root.do("run m01,low-1 --delegate --at +1h --async --shell --", ran.Line).word()
		s.root.do("backup backup.tar.gz")

		s.restoreInPlace()
		s.Await(2)
		s.root.do("recover --confirm")
		s.checkReasons(job, map[string]string{"low-1": "skipped cancelled", "m01": "skipped cancelled"})
		ran.once(0)
	})
}

func TestKeptRolloutContinuesWithoutRepeats(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(3)
		ran := s.ledger("ran")
		job := s.root.do("run m* --batch 1 --pause 1m --async --shell --", ran.Line).word()
		s.root.do("backup backup.tar.gz")
		s.bubble.Pass(90 * time.Second)
		ran.once(2)

		s.restoreInPlace()
		s.Await(3)
		s.root.do("recover --confirm --keep " + job)
		s.checkReasons(job, map[string]string{"m01": "answered", "m02": "answered", "m03": "answered"})
		ran.once(3)
	})
}

func TestRestoredSubOverlordDoesNotDenyALostOrder(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		low := s.sub("low")
		low.minion("low-1")
		low.Await(1)
		s.root.do("map build")
		low.root.do("backup backup.tar.gz")
		ran := s.ledger("ran")
		job := s.root.do("run low-1 --delegate --at +1m --async --shell --", ran.Line).word()
		s.root.do("backup backup.tar.gz")
		s.bubble.Pass(2 * time.Minute)
		ran.once(1)

		s.restoreInPlace()
		low.restoreInPlace()
		low.Await(1)
		s.Await(1)
		s.root.do("recover --confirm --force")
		token := low.write("token", s.root.do("token create --role overlord --name low").word())
		low.root.do("recover --confirm --force --token-file " + token)
		s.checkReasons(job, map[string]string{"low-1": "failed unknown"})
		s.root.try("job rerun "+job+" --", ran.Line).exits(4).tells("left out low-1,")
	})
}
