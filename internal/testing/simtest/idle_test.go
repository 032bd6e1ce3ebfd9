package simtest

import (
	"testing"
	"time"

	"dominion/internal/front/document"
)

func TestIdleOverlordLetsItsTasksSleep(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(3)
		s.root.do("schedule set yearly m01 --cron @yearly -- true")
		s.root.do("maintenance m02 --for 5h")
		s.bubble.Pass(3 * time.Minute)
		exceeds := func(statements int) bool {
			s.Faults.FailOnce("Core).repeatTask", statements)
			defer s.Faults.Mend()
			s.bubble.Pass(20 * time.Minute)
			return s.Faults.Struck()
		}
		if exceeds(600) || !exceeds(60) { // Tasks that are awake need more than 1,200.
			t.Error("want 60 to 600 statements of the tasks in 20 idle minutes")
		}
	})
}

func TestIdleTreeLetsItsTasksSleep(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		low := startChain(top, 1)
		low.enrolWith("web1", "", "")
		top.bubble.Pass(3 * time.Minute)

		for _, s := range []*site{top, low} {
			s.Faults.FailOnce("Core).repeatTask", 300) // Tasks that are awake need more than 600.
		}
		top.bubble.Pass(10 * time.Minute)
		if top.Faults.Struck() || low.Faults.Struck() {
			t.Error("want at most 300 statements of each overlord's tasks in 10 idle minutes")
		}
	})
}

func TestIdleOverlordKeepsItsTimes(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		lost, resting := s.minion("m01"), s.minion("m02")
		s.Await(2)
		s.root.do("maintenance m02 --for 1007s")
		maintenanceEnd := time.Now().Add(1007 * time.Second)
		resting.Kill()
		s.bubble.Pass(187 * time.Second)
		lost.Kill()
		due := map[string]time.Time{"m01": time.Now().Add(5 * time.Minute), "m02": maintenanceEnd}

		s.bubble.Pass(time.Hour)
		for _, e := range decode[document.Event](s.root.do("events --open -o jsonl")) {
			if late := e.Time.Sub(due[e.Machine]); e.Name == "away" && late.Abs() <= 3*time.Second {
				delete(due, e.Machine)
			}
		}
		if len(due) > 0 {
			t.Errorf("the events that were due at %v are late or missing:\n%s", due, s.root.do("events"))
		}
	})
}
