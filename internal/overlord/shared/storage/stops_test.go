package storage_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/work/maintenance"
)

func (s *site) queueStop(subject string) func(context.Context) error {
	return s.StoreStop(nil, func(_ context.Context, tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{Action: "stop", Subject: subject})
		return err
	})
}

func TestStopsAreStoredInOrderOnceTheStoreIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.faults.FailAll("overlord/shared/storage.")
		s.queueStop("first")
		refused := s.StoreStop(nil, func(context.Context, *store.Tx) error {
			return call.Errorf(call.NotFound, "no job")
		})
		second := s.queueStop("second")
		wantError(t, second(t.Context()), "not stored yet: "+faulttest.Text)

		s.faults.Mend()
		time.Sleep(2 * time.Second)
		must(t, second(t.Context()))
		wantError(t, refused(t.Context()), "no job")

		var got []string
		for _, r := range s.audited("stop") {
			got = append(got, r.Subject)
		}
		if want := []string{"first", "second"}; !slices.Equal(got, want) {
			t.Errorf("audited %v; want %v", got, want)
		}
	})
}

func TestClosingGivesUpOnStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.faults.FailAll("StoreStop")
		await := s.queueStop("lost")
		s.stop()
		wantError(t, await(t.Context()), "")
		s.wantLogged("cannot save a stop request")
	})
}

func TestUnstoredMaintenanceHoldsAndShortensNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		set := func(machine string, length time.Duration) error {
			p, err := maintenance.Begin(time.Now(), length, "ann", "")
			must(t, err)
			await, err := s.EnforceMaintenance(ctx, "operator/ann", []string{machine}, &p)
			must(t, err)
			return await(ctx)
		}
		wantCovered := func(machine string, in time.Duration, want bool) {
			t.Helper()
			if got := s.Maintenance().Covers(machine, time.Now().Add(in)); got != want {
				t.Errorf("Covers(%s, in %s) = %t; want %t", machine, in, got, want)
			}
		}
		must(t, set("long", 3*time.Hour))

		s.faults.FailAll("BeginMaintenance")
		wantError(t, set("long", time.Hour), "not stored yet")
		wantError(t, set("new", time.Hour), "not stored yet")
		all := func(string, maintenance.Period) bool { return true }
		wantError(t, s.EndMaintenance(ctx, "operator/ann", "", all), "until it is stored")
		wantCovered("long", 2*time.Hour, true)
		wantCovered("new", 0, true)

		s.faults.Mend()
		time.Sleep(2 * time.Second)
		wantCovered("long", 2*time.Hour, false)
		must(t, s.start())
		wantCovered("long", 0, true)
		wantCovered("new", 0, true)
		if n := len(s.audited("maintenance.begin")); n != 3 {
			t.Errorf("%d beginnings are audited; want 3", n)
		}
	})
}
