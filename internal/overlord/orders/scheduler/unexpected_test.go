package scheduler

import (
	"testing"
	"time"

	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

func TestRunOutsideTheSlotsOpensAnEventForItsOwnMachine(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.pass(day + 2*time.Hour)
		slot := time.Now().Truncate(day)
		id := s.find("ping").ID
		runs := []schedules.Run{
			{Schedule: id, Slot: slot.Add(time.Hour), Machine: "m1"},
			{Schedule: id, Slot: slot.Add(time.Hour), Machine: "m2"},
		}
		s.must(s.receiveReport(t.Context(), pki.Identity{Role: pki.Minion, Name: "m1"}, schedules.Report{Runs: runs}))
		s.report("m2", "m2", 0)

		open, err := s.Storage.DB.OpenEventsOf(t.Context(), eventstore.OwnSource)
		s.must(err)
		var machines []string
		for _, e := range open {
			if e.Name == "unexpected-ping" {
				machines = append(machines, e.Machine)
			}
		}
		if len(machines) != 1 || machines[0] != "m1" {
			t.Errorf("events for %v; want one for m1", machines)
		}
	})
}
