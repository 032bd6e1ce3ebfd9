package scheduler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/work/maintenance"
)

func TestMetricsFollowTheRunsOfASchedule(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		want := func(failed, missed int, lastRun ...string) {
			t.Helper()
			totals := []string{
				fmt.Sprint("schedules_problems failed ", failed), fmt.Sprint("schedules_problems missed ", missed),
				"schedules_problems drift 0",
			}
			named := []string{
				fmt.Sprint("schedule_problems failed ping ", failed),
				fmt.Sprint("schedule_problems missed ping ", missed),
				"schedule_problems drift ping 0", "schedule_state ping active 1",
			}
			coretest.WantSeries(t, s.Part(), core.Scrape{}, totals...)
			coretest.WantSeries(t, s.Part(), core.Scrape{MayReadJobs: true}, slices.Concat(totals, named, lastRun)...)
		}
		s.pass(time.Second)
		want(0, 0)

		s.pass(day)
		lastRun := []string{
			fmt.Sprint("schedule_last_run_timestamp_seconds ping ", time.Now().Truncate(day).Unix()),
			"schedule_last_run_machines ok ping 0", "schedule_last_run_machines failed ping 1",
			"schedule_last_run_machines missed ping 1", "schedule_last_run_machines skipped ping 0",
		}
		s.report("m1", "m1", call.Failed)
		want(1, 0)
		s.pass(day / 2)
		want(1, 1, lastRun...)

		period := maintenance.Period{Until: time.Now().Add(time.Hour)}
		_, err := s.Storage.BeginMaintenance(t.Context(), "operator/ann", []string{"m1"}, period)
		s.must(err)
		s.must(s.set("ping", 100*day)) // The new version has no run of its own yet.
		s.pass(time.Second)

		s.must(s.writing.Acquire(t.Context(), 1)) // Tend holds it while the store hangs.
		defer s.writing.Release(1)
		want(0, 1, lastRun...)
	})
}

func TestSchedulesHaveNoMetricsBeforeTheyAreReviewed(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.restart()
		coretest.WantSeries(t, s.Part(), core.Scrape{MayReadJobs: true})
	})
}
