package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/schedules"
)

var m1 = pki.Identity{Role: pki.Minion, Name: "m1"}

// beginRun lets m1 report the start of the next slot of ping.
func (s *site) beginRun() schedules.Run {
	s.pass(day)
	run := schedules.Run{Schedule: s.find("ping").ID, Slot: time.Now().Truncate(day), Machine: "m1", Began: 1}
	s.must(s.receiveReport(s.t.Context(), m1, schedules.Report{Begun: []schedules.Run{run}}))
	return run
}

func TestFreezeStopsTheRunOfAnEarlierVersion(t *testing.T) {
	for name, change := range map[string]func(*site){
		"signed again": func(s *site) { s.must(s.set("ping", 9*day)) },
		"paused":       func(s *site) { s.must(s.RedoPause(s.t.Context(), "ping", "")) },
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				run := s.beginRun()
				change(s)
				coretest.WriteFile(t, s.Core, statedir.Policy, fmt.Sprintf(
					"- {operators: ann, methods: '*', targets: '*', when: 'now < timestamp(%q)'}",
					time.Now().Add(time.Minute).Format(time.RFC3339)))
				s.must(s.Access.LoadPolicy())
				s.restart()

				for _, want := range []bool{false, true} {
					s.pass(40 * time.Second)
					offer := s.readPlan().makeOffer(m1, time.Now())
					if stop, hasStop := offer.FindStop(run.Schedule); hasStop != want || stop.IsFinal {
						t.Errorf("offer = %+v; want a stop with cleanup: %t", offer, want)
					}
				}
			})
		})
	}
}

func TestStepsOfAnEndedVersionStayOnlyDuringItsRun(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		wantKept := func(id string, want bool) {
			t.Helper()
			s.restart()
			if plan, _ := s.find(id).readSteps(); (plan != nil) != want {
				t.Errorf("the steps are kept: %t; want %t", plan != nil, want)
			}
		}

		idle := s.find("ping").ID
		s.pass(time.Minute)
		s.must(s.set("ping", 9*day))
		wantKept(idle, false)

		run := s.beginRun()
		s.endPing(stopped)
		wantKept(run.Schedule, true)
		s.pass(s.find("ping").Timeout + reportTime + time.Second)
		wantKept(run.Schedule, false)
	})
}

func TestNewVersionLiftsNoStopOfARun(t *testing.T) {
	for _, ends := range []string{"stopped", "restored", "replaced stopped", "revoked"} {
		t.Run(ends, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				run := s.beginRun()
				for end := range strings.FieldsSeq(ends) {
					if end == restored {
						s.Storage.ChangeRestore(func(r *store.Restore) { r.Ended = time.Now() })
					} else if end != replaced {
						s.endPing(end)
					}
					s.pass(time.Second)
					s.must(s.set("ping", 9*day))
				}

				s.restart()
				offer := s.readPlan().makeOffer(m1, time.Now())
				if slices.Contains(offer.Finish, run.Schedule) || !offer.Withdraws(run.Schedule) {
					t.Errorf("offer = %+v; want the run of %s stopped", offer, run.Schedule)
				}
			})
		})
	}
}

func TestMaintenanceIsHeardBeforeItsCommandReturns(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.pass(time.Second)
		s.must(s.setSteps("ping", 9*day, `{"steps":[{"call":"command.run","with":{"argv":["true"]}}]}`))
		s.beginRun()
		s.pass(time.Second)
		a := s.connect("m2")
		s.wantOffers(a, "1/0", "1/1")
		both := []string{"m1", "m2"}
		period := maintenance.Period{Since: time.Now().UTC(), Until: time.Now().UTC().Add(time.Minute), By: "ann"}
		_, err := s.Storage.BeginMaintenance(t.Context(), "operator/ann", both, period)
		s.must(err)

		mayRun := s.TellOfMaintenance(t.Context(), both)
		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.offers) != 1 || len(mayRun) != 1 || mayRun[0].Machines != "m1" {
			t.Errorf("offers = %q, and %v may run; want one, and the offline m1", a.offers, mayRun)
		}
	})
}

func TestHoldStopsTheScheduleOfASignerWhomTheBackupLacks(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Now() })
		s.pass(time.Second)
		s.must(s.Access.Ban(t.Context(), pki.Identity{Role: pki.Operator, Name: "ann"}, "she has left"))
		s.pass(time.Second)

		offer := s.readPlan().makeOffer(m1, time.Now())
		if stop, _ := offer.FindStop(s.find("ping").ID); !stop.IsFinal {
			t.Errorf("offer = %+v; want a final stop", offer)
		}
	})
}
