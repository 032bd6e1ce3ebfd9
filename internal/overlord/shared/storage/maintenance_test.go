package storage_test

import (
	"testing"
	"time"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/work/maintenance"
)

func TestPlannedMaintenanceIsAnnouncedBeforeItBegins(t *testing.T) {
	t.Parallel()
	k, machines := coretest.Open(t).Storage, []string{"db1"}
	start := time.Now().Add(time.Hour).UTC()
	plan := maintenance.Period{Since: start, Until: start.Add(time.Hour), IsPlanned: true}
	if _, err := k.BeginMaintenance(t.Context(), "operator/ann", machines, plan); err != nil {
		t.Fatal(err)
	}
	if got := k.Maintenance().DescribeImminent(machines, time.Now()); got != nil {
		t.Errorf("DescribeImminent an hour before = %v; want nothing", got)
	}

	for _, step := range []struct {
		after         time.Duration
		isNew, begins bool
	}{{-time.Minute, false, false}, {-time.Second, true, false}, {0, true, true}, {time.Hour, true, false}} {
		before := k.Maintenance()
		begins, err := k.AdvanceMaintenance(t.Context(), "overlord/top", start.Add(step.after))
		if isNew := k.Maintenance() != before; err != nil || isNew != step.isNew || begins != step.begins {
			t.Errorf("AdvanceMaintenance = %v, %v, with a new value: %v; want %+v", begins, err, isNew, step)
		}
	}

	plan.Since = time.Now().Add(4 * time.Second).UTC()
	if _, err := k.BeginMaintenance(t.Context(), "operator/ann", machines, plan); err != nil {
		t.Fatal(err)
	}
	if got := k.Maintenance().DescribeImminent(machines, time.Now()); len(got) != 1 {
		t.Errorf("DescribeImminent just before = %v; want the plan", got)
	}
}
