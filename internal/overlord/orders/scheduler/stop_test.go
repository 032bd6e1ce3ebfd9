package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
	"dominion/internal/work/schedules"
)

// hangStore keeps the store's writer busy until release is called.
func (s *site) hangStore() (release func()) {
	free := make(chan struct{})
	go func() {
		_ = s.Storage.DB.Update(s.t.Context(), func(*store.Tx) error {
			<-free
			return nil
		})
	}()
	synctest.Wait()
	return func() {
		close(free)
		synctest.Wait()
	}
}

// begin runs a command until it returns or waits.
func begin(command func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- command() }()
	synctest.Wait()
	return done
}

var stopsByState = map[string]func(*site) error{
	paused: func(s *site) error {
		_, err := s.PauseSchedule(s.asLocalRoot(), &apipb.PauseScheduleRequest{Name: "ping"})
		return err
	},
	stopped: func(s *site) error {
		_, err := s.StopSchedule(s.asLocalRoot(), &apipb.StopScheduleRequest{Name: "ping"})
		return err
	},
}

func (s *site) wantState(want string) {
	s.t.Helper()
	if e := s.find("ping"); e.State != want || (len(e.allowed) > 0) != (want == active) {
		s.t.Errorf("ping is %s on %v; want it %s", e.State, e.allowed, want)
	}
}

func TestStopReachesMachinesWhileTheStoreHangs(t *testing.T) {
	for state, stop := range stopsByState {
		t.Run(state, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				a := s.connect("m1")
				s.wantOffers(a, "1/0", "1/1")
				before, _ := s.Storage.DB.Checkpoint()
				release := s.hangStore()
				tending := begin(func() error { return s.Tend(t.Context()) })

				stopping := begin(func() error { return stop(s) })
				a.mu.Lock()
				if !slices.Equal(a.offers, []string{"0/0"}) || len(tending) > 0 {
					t.Errorf("the offers are %q; want one without the schedule, while another write hangs", a.offers)
				}
				a.mu.Unlock()
				if err := <-stopping; !strings.Contains(fmt.Sprint(err), "not stored yet") {
					t.Errorf("the command returns %v; want it to say that nothing is stored", err)
				}

				release()
				s.must(<-tending)
				time.Sleep(time.Minute)
				s.restart()
				s.wantState(state)
				if after, _ := s.Storage.DB.Checkpoint(); after.Size != before.Size+1 {
					t.Errorf("the audit log has %d new records; want 1", after.Size-before.Size)
				}
			})
		})
	}
}

func TestGrantWaitsForTheStoreAndYieldsToALaterStop(t *testing.T) {
	for state, stop := range stopsByState {
		for _, grant := range []string{"set", "resume"} {
			t.Run(grant+" and "+state, func(t *testing.T) {
				withSite(t, func(t *testing.T, s *site) {
					command := func() error { return s.set("ping", day) }
					if grant == "resume" {
						s.pausePing()
						command = s.resumePing
					}
					s.pass(time.Second)

					before, release := s.find("ping"), s.hangStore()
					granting := begin(command)
					if e := s.find("ping"); e.ID != before.ID || e.State != before.State {
						t.Error("the grant is in force before it is stored")
					}
					stopping := begin(func() error { return stop(s) })
					release()

					s.must(<-stopping)
					inheritsPause := grant == "set" && state == paused
					if err := <-granting; (err == nil) != inheritsPause {
						t.Errorf("%s returns %v", grant, err)
					}
					synctest.Wait()
					s.wantState(state)
					s.restart()
					s.wantState(state)
				})
			})
		}
	}
}

func TestSubPassesAStopOnWhileItsStoreHangs(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.Parent = &core.Parent{Name: "top"}
		e, release := s.find("ping"), s.hangStore()
		inherit := func(offer schedules.Offer) {
			offer.Now, offer.Machines = time.Now(), "m1,m2"
			receipt, err := s.Inherit(t.Context(), []byte(encode(offer)))
			if err != nil || receipt.Unconfirmed != "m[1,2]" {
				t.Errorf("Inherit = %+v, %v; want nothing confirmed that is not stored", receipt, err)
			}
			s.wantState(withdrawn)
		}

		inherit(schedules.Offer{Finish: []string{e.ID}})
		inherit(schedules.Offer{
			Grants: []schedules.Grant{{ID: e.ID, Lease: e.Lease}}, Documents: []schedules.Signed{e.signed},
		})
		inherit(schedules.Offer{Cancel: []string{e.ID}})

		release() // The write of the document finishes after the second stop.
		time.Sleep(time.Minute)
		if !s.isParentStale() {
			t.Error("the parent does not hear that the stop is stored")
		}
		s.wantState(withdrawn)
		s.restart()
		s.wantState(withdrawn)
	})
}
