package storage_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store/faulttest"
)

func TestMembersAreMachinesAndOwnSubOverlords(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, id := range []string{"minion/web1", "overlord/dc1", "overlord/below-dc1", "operator/alice"} {
		s.grant(id, time.Now())
	}
	s.update(func(tx storage.EnrolTx) error { return tx.PutSub("dc1") })
	check := func(want ...string) {
		t.Helper()
		s.sweep(func() error {
			members, err := s.Members(t.Context())
			if got := slices.Sorted(maps.Keys(members)); err == nil && !slices.Equal(got, want) {
				t.Errorf("members %q; want %q", got, want)
			}
			return err
		})
	}
	check("dc1", "web1")
	s.grant("minion/web2", time.Now())
	s.grant("overlord/below-dc1", time.Now())
	check("dc1", "web1", "web2")

	s.faults.FailAll("Members")
	if members, err := s.Members(t.Context()); err != nil || len(members) != 3 {
		t.Errorf("%d members while the store is away, %v; want the 3 from memory", len(members), err)
	}
}

func TestDetailsOfAMachineAreKeptBeforeItsFirstSession(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	_, cert := s.grant("minion/web1", time.Now())
	for _, name := range []string{"web1", "not-asked-for"} {
		s.sweep(func() error { return s.PutFacts(ctx, name, []byte(`{"cpus":2}`)) })
	}
	s.sweep(func() error { return s.SetDial(ctx, operator("alice"), "web2", "web2.example:1") })

	var got map[string]*apipb.Minion
	read := func() (err error) {
		got, err = s.Minions(ctx, []string{"web1", "web2"}, true)
		return err
	}
	for _, within := range []string{"(*Reader).Minions", "(*Storage).Members"} {
		s.faults.FailAll(within)
		wantError(t, read(), faulttest.Text)
	}
	s.faults.Mend()
	must(t, read())
	if len(got) != 2 || string(got["web1"].Facts) != `{"cpus":2}` || got["web1"].Fingerprint != cert.Fingerprint ||
		got["web2"].DialAddress != "web2.example:1" || len(s.audited("minion.set")) != 1 {
		t.Errorf("Minions = %v, with the records %v", got, s.audited("minion.set"))
	}
}
