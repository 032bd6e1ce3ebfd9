package timetable

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/minion/agent"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/miniontest/parttest"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

func TestOnlyDistrustStopsARunWithoutCleanup(t *testing.T) {
	type offer = schedules.Offer
	run, ids := &agent.SlotRun{Schedule: "id", Name: "patch", Slot: time.UnixMilli(1000)}, []string{"id"}
	rests, soft := []schedules.Rest{{}}, []schedules.Stop{{ID: "id"}}
	both := []schedules.Stop{{ID: "id", IsFinal: true}, {ID: "id"}}
	used := func(m schedules.Marks) offer { return offer{Used: []schedules.Used{{Name: "patch", Marks: m}}} }

	for name, tt := range map[string]struct {
		offer     offer
		isGranted bool
		want      stopKind
	}{
		"granted":                  {offer{}, true, noStop},
		"withdrawn":                {offer{}, false, final},
		"not named during a hold":  {offer{IsPartial: true}, false, noStop},
		"paused or cloned":         {offer{Finish: ids}, false, noStop},
		"stopped during a hold":    {offer{Cancel: ids, IsPartial: true}, false, cancellation},
		"maintenance":              {offer{Rests: rests}, true, withCleanup},
		"withdrawn in maintenance": {offer{Rests: rests}, false, final},
		"freeze":                   {offer{Stops: soft}, false, withCleanup},
		"restore":                  {offer{Stops: soft, Cancel: ids}, false, withCleanup},
		"denied after a restore":   {offer{Stops: both, Cancel: ids}, false, final},
		"removed during a freeze":  {offer{Stops: soft, Halt: ids}, false, final},
		"a later slot was missed":  {used(schedules.Marks{Slot: 2000}), true, noStop},
		"reverted into an old run": {used(schedules.Marks{Slot: 1000, Finished: 1000}), true, withCleanup},
	} {
		if got, why := chooseStop(tt.offer, run, tt.isGranted, true); got != tt.want {
			t.Errorf("%s: chooseStop = %d, %v; want %d", name, got, why, tt.want)
		}
	}
}

// The timetable's goroutine stands still over the slot, as in a snapshot with memory.
func TestLateSlotWaitsForAFreshOffer(t *testing.T) {
	t.Parallel()
	for isAnswered, runs := range map[bool]int{true: 0, false: 1} {
		synctest.Test(t, func(t *testing.T) {
			m := parttest.New(t, Part())
			p, desk := m.Connect(session.MethodRuns, "{}", "{}")
			offerHourly(t, m, p)
			Pass(90 * time.Minute)
			m.Start()
			Pass(5 * time.Second)
			if calls := desk.Calls(); len(calls) != 1 || calls[0] != `{"stale":true}` {
				t.Fatalf("calls = %q; want a request for an offer", calls)
			}

			if isAnswered {
				used := schedules.Used{Name: "ping", Marks: schedules.Marks{Slot: time.Now().Truncate(time.Hour).UnixMilli()}}
				offer := schedules.Offer{Now: time.Now(), IsPartial: true, Used: []schedules.Used{used}}
				WantNil(t, p.Session.Ask(t.Context(), session.MethodSchedules, offer, nil))
			}
			Pass(time.Minute)
			m.Book.Want(t, "step ended", runs)
			Pass(time.Hour)
			m.Book.Want(t, "step ended", runs+1)
		})
	}
}

func TestPlannedMaintenanceHoldsWithoutTheOverlord(t *testing.T) {
	t.Parallel()
	for later, runs := range map[string]int{"silence": 2, "an offer during a hold": 2, "a cancellation": 4} {
		t.Run(later, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := parttest.New(t, Part())
				p, _ := m.Connect("")
				offer := signHourly(t, m, 1, 0, pingSteps)
				from := time.Now().Add(2 * time.Hour) // It covers the second and the third slot.
				offer.Planned = []schedules.Rest{{From: from, Until: from.Add(2 * time.Hour)}}
				WantNil(t, p.Session.Ask(t.Context(), session.MethodSchedules, offer, nil))
				if later != "silence" {
					offer.Planned, offer.IsPartial = nil, later != "a cancellation"
					WantNil(t, p.Session.Ask(t.Context(), session.MethodSchedules, offer, nil))
				}

				m.Restart()
				m.Start()
				Pass(4*time.Hour + time.Minute)
				m.Book.Want(t, "step ended", runs)
			})
		})
	}
}
