package storage_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
)

func (s *site) queueStop(subject string) func(context.Context) error {
	return s.StoreStop(func(_ context.Context, tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{Action: "stop", Subject: subject})
		return err
	})
}

func TestStopsAreStoredInOrderOnceTheStoreIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.faults.FailAll("overlord/storage.")
		s.queueStop("first")
		refused := s.StoreStop(func(context.Context, *store.Tx) error { return call.Errorf(call.NotFound, "no job") })
		second := s.queueStop("second")
		wantError(t, second(t.Context()), "not stored yet: "+faulttest.Text)

		s.faults.Mend()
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
