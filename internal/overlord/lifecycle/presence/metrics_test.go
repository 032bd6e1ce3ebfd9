package presence

import (
	"slices"
	"testing"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/wire/enrol"
	"dominion/internal/work/maintenance"
)

func TestOfflineMachinesAreCountedByReason(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.join("up", 0)
	s.Fleet.Enrolled("down")
	s.Fleet.Enrolled("serviced")
	s.Fleet.EnrolledSub("site")
	s.Fleet.Enrolled("spot")
	s.Storage.Ephemeral.Assume(enrol.EphemeralMachine{Name: "spot"})
	period := maintenance.Period{Until: time.Now().Add(time.Hour)}
	_, err := s.Storage.BeginMaintenance(t.Context(), "operator/alice", []string{"serviced", "up"}, period)
	s.must(err)

	totals := []string{
		"minions_offline unplanned 2", "minions_offline maintenance 1", "minions_offline ephemeral 1",
		"sub_overlords_offline 1",
	}
	coretest.WantSeries(t, s.Part(), core.Scrape{}, totals...)
	coretest.WantSeries(t, s.Part(), core.Scrape{IsPerMachine: true}, slices.Concat(totals, []string{
		"machine_connected up 1", "machine_connected down 0", "machine_connected serviced 0",
		"machine_connected site 0", "machine_offline down unplanned 1", "machine_offline serviced maintenance 1",
		"machine_offline site unplanned 1", "machine_connected spot 0", "machine_offline spot ephemeral 1",
	})...)
}
