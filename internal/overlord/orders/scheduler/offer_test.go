package scheduler

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/schedules"
)

// agent is a machine that asks for the document of its one schedule.
type agent struct {
	code   atomic.Uint32 // code is that of its answers.
	isFull atomic.Bool   // isFull keeps it from storing the document.

	mu          sync.Mutex
	hasDocument bool
	offers      []string // offers has "GRANTS/DOCUMENTS" for each call.
}

func (s *site) connect(name string) *agent {
	a := new(agent)
	near, _ := sessiontest.Link(s.t, "minion/"+name, nil, a.answerOffer)
	s.Fleet.Join(near, time.Now(), func() bool { return false })
	return a
}

func (a *agent) answerOffer(s *session.Session, id uint64, c *fleetpb.Call) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var offer schedules.Offer
	_ = json.Unmarshal(c.Args, &offer)
	a.offers = append(a.offers, fmt.Sprintf("%d/%d", len(offer.Grants), len(offer.Documents)))
	a.hasDocument = a.hasDocument || len(offer.Documents) > 0 && !a.isFull.Load()

	var receipt schedules.Receipt
	if len(offer.Grants) > 0 && !a.hasDocument {
		receipt.Lacks = []string{offer.Grants[0].ID}
	}
	_ = s.Reply(id, &fleetpb.Result{Code: a.code.Load(), Output: []byte(encode(receipt))})
}

// wantOffers delivers the plan, and compares the offers that the agent has got since the last time.
func (s *site) wantOffers(a *agent, want ...string) {
	s.t.Helper()
	s.must(s.sender.Await(s.t.Context()))
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Equal(a.offers, want) {
		s.t.Errorf("the offers are %q; want %q", a.offers, want)
	}
	a.offers = nil
}

func (s *site) wantUnable(want string) {
	s.t.Helper()
	if got := fmt.Sprint(s.find("ping").unable); got != want {
		s.t.Errorf("unable: %s; want %s", got, want)
	}
}

func TestOfferIsRepeatedOnlyForADocumentOrOnRequest(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		a := s.connect("m1")
		s.wantOffers(a, "1/0", "1/1")
		s.Fleet.Enrolled("m3")
		s.pass(time.Hour)
		s.wantOffers(a)
		s.must(s.receiveReport(t.Context(), pki.Identity{Role: pki.Minion, Name: "m1"}, schedules.Report{Stale: true}))
		s.wantOffers(a, "1/0")
	})
}

func TestFirstOfferToANewNameHasItsSchedules(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.wantOffers(s.connect("m3"), "1/0", "1/1")
	})
}

func TestUnableMachineIsAskedAgainAfterAMinute(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		a := s.connect("m1")
		a.isFull.Store(true)
		s.wantOffers(a, "1/0", "1/1")
		s.wantUnable("map[the schedule was not accepted:[m1]]")

		a.isFull.Store(false)
		s.pass(time.Minute)
		s.wantOffers(a, "1/0", "1/1")
		s.wantUnable("map[]")
	})
}

func TestMachineMayRunUntilItConfirmsTheEnd(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.connect("m1")
		a := s.connect("m2")
		s.wantOffers(a, "1/0", "1/1")
		a.code.Store(uint32(call.Failed))
		if got := s.Revoke(t.Context(), []string{"ping"})["ping"]; got != "m2" {
			t.Errorf("%q may run; want m2, which has refused", got)
		}

		a.code.Store(uint32(call.OK))
		s.pass(time.Second)
		s.wantOffers(a, "0/0", "0/0")
		s.pass(time.Second)
		if got := s.readPlan().listMayRun("ping"); got != "" {
			t.Errorf("%q may run; want nobody", got)
		}
	})
}

func TestScheduleOfABackupIsNeverOffered(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		a := s.connect("m1")
		s.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Now() })
		s.pass(time.Second)
		s.wantOffers(a, "0/0", "0/0") // an inquiry, and an offer without the schedule
		s.Storage.ChangeRestore(func(r *store.Restore) { r.Since, r.Ended = time.Time{}, time.Now() })
		s.wantOffers(a)
		s.pass(time.Second)
		s.wantOffers(a, "0/0")
	})
}

func TestPlannedMaintenanceIsOfferedToItsMachinesAtEachLevel(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		from := time.Now().UTC().Add(day)
		own := maintenance.Period{Since: from, Until: from.Add(time.Hour), IsPlanned: true, By: "ann"}
		_, err := s.Storage.BeginMaintenance(t.Context(), "operator/ann", []string{"m1"}, own)
		s.must(err)
		s.Parent = &core.Parent{Name: "top"}
		above := []schedules.Rest{{Machines: "m2", From: from, Until: from.Add(time.Hour)}}
		for _, offer := range []schedules.Offer{{Now: time.Now(), Planned: above}, {Now: time.Now(), IsPartial: true}} {
			_, err = s.Inherit(t.Context(), []byte(encode(offer)))
			s.must(err)
		}
		s.restart()

		for _, machine := range []string{"m1", "m2"} {
			offer := s.readPlan().makeOffer(pki.Identity{Role: pki.Minion, Name: machine}, time.Now())
			want := []schedules.Rest{{Machines: machine, From: own.Since, Until: own.Until}}
			if encode(offer.Planned) != encode(want) || offer.Rests != nil {
				t.Errorf("offer = %+v; want only the planned %+v", offer, want)
			}
		}
	})
}
