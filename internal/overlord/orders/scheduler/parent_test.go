package scheduler

import (
	"slices"
	"testing"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

func TestSubWaitsForASuccessorOnlyWhileItCanStoreOne(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.Parent = &core.Parent{Name: "top"}
		old := s.find("ping")
		inherit := func(offer schedules.Offer, want ...string) {
			t.Helper()
			offer.Now, offer.Machines = time.Now(), "m1,m2"
			_, err := s.Inherit(t.Context(), []byte(encode(offer)))
			s.must(err)
			if got := s.find(old.ID).allowed; !slices.Equal(got, want) {
				t.Errorf("%q have the schedule; want %q", got, want)
			}
		}

		inherit(schedules.Offer{Grants: []schedules.Grant{{ID: old.ID, Lease: old.Lease, Denied: "m2"}}}, "m1")
		paused := schedules.Offer{Grants: []schedules.Grant{{ID: "other"}}, Finish: []string{old.ID}}
		inherit(paused, "m1")
		paused.Documents = []schedules.Signed{{Body: []byte("it cannot be stored")}}
		inherit(paused)
	})
}

func TestSubSaysThatGuardsAreJudgedOnlyIfItsParentDoes(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.Parent = &core.Parent{Name: "top"}
		e := s.find("ping")
		for _, isJudged := range []bool{false, true, false} {
			grant := schedules.Grant{ID: e.ID, Lease: e.Lease, GuardJudged: isJudged}
			offer := schedules.Offer{Grants: []schedules.Grant{grant}, Now: time.Now(), Machines: "m1,m2"}
			_, err := s.Inherit(t.Context(), []byte(encode(offer)))
			s.must(err)

			passed := s.readPlan().makeOffer(pki.Identity{Role: pki.Minion, Name: "m1"}, time.Now()).Grants
			if len(passed) != 1 || passed[0].GuardJudged != isJudged {
				t.Errorf("the machine gets %+v; want one grant with GuardJudged %t", passed, isJudged)
			}
		}
	})
}
