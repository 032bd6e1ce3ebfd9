package simtest

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/work/schedules"
)

// passToMultiple lets time pass until the next slot of a schedule with that period.
func (s *site) passToMultiple(period time.Duration) {
	s.bubble.Pass(time.Until(time.Now().Truncate(period).Add(period)))
}

func TestSigningDuringTheSpreadLosesNoRun(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.bubble.Pass(7 * time.Minute) // The next slot is a minute away.
		s.start(2)
		ran := s.ledger("ran")
		s.root.do("schedule set x m* --every 8m --spread 4m --timeout 30s --shell --", ran.Line)
		times := schedules.Times{Spread: 4 * time.Minute}
		doc := schedules.Opened{Document: schedules.Document{Name: "x", Times: times}}
		one, other := doc.DelayOf("m01"), doc.DelayOf("m02")
		s.bubble.Pass(time.Minute + min(one, other))
		s.root.sees("schedule show x", "1 ok")
		s.root.do("schedule sign x --until 2y")
		s.bubble.Pass((one - other).Abs())
		s.root.sees("schedule show x", "1 ok; job")
		ran.once(2)

		s.bubble.Pass(7*time.Minute - max(one, other))
		s.Until("the runs of both versions are jobs", func() bool {
			return strings.Count(s.root.do("schedule show x").out.String(), "; job") == 2
		})
		s.root.do("schedule show x").lacks("skipped", "awaited")
	})
}

func TestRenameNamesItsSchedules(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(2)
		s.root.do("group set g m01")
		for _, nameAndTarget := range []string{"listed web*,m02", "pattern m*", "gained shop*", "grouped @g"} {
			s.root.do("schedule set " + nameAndTarget + " --every 300d test.ping")
		}

		s.root.try("minions rename m02 pg2").exits(3).tells("the schedule listed names m02")
		s.root.do("minions rename m01 shop1").tells("the schedule gained will apply", "the schedule pattern will no "+
			"longer apply",
			"dominion schedule sign grouped")
		s.root.sees("status", "grouped lacks shop1")
		s.root.sees("status", "pattern no longer covers shop1").prints("schedule sign pattern")
		s.root.sees("events --open", "overlord-schedules")

		s.root.do("schedule sign grouped").tells("grouped gains shop1")
		s.root.do("schedule sign pattern").tells("no longer runs on shop1, which was renamed")
		s.root.do("status").lacks("schedule sign")
	})
}

func TestSchedulesFollowChangesAtASubOverlord(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		low := s.sub("low")
		low.minion("low-1")
		low.Await(1)
		s.root.do("schedule set all m01,low-* --every 300d test.ping --where", `name.contains("1")`)
		s.root.do("schedule set listed low-1 --every 300d test.ping")
		s.root.do("schedule set pattern *-1 --every 300d test.ping")
		s.root.sees("schedule show pattern", "low-1")
		s.root.do("map build")
		s.root.do("schedule run all -o json").prints("low-1", "m01")

		// The sub-overlord has no paused schedule, so it must ask.
		alice, rename := s.login("alice"), "minions rename low-1 low-11 --context alice --overlord "+low.Address
		s.root.do("schedule pause listed")
		alice.try(rename).exits(3).tells("the schedule listed names low-1")
		s.root.do("schedule stop listed")
		alice.do(rename).tells("the schedule pattern will no longer apply")
		s.root.sees("status", "pattern no longer covers low-11")
		s.root.sees("status", "all lacks low-11")
		s.root.do("schedule sign all").tells("all gains low-11")

		low.Down()
		s.root.do("schedule sign all").tells("the schedule is unchanged for").neverTells("loses").prints("low-11")
	})
}
