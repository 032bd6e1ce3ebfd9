package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/schedules"
)

func TestSecondRunIsToldFromAResentResult(t *testing.T) {
	start, result, marked := attempt{Began: 1}, attempt{Began: 1, TookUs: 5}, attempt{TookUs: 5, Repeat: 1}
	again := attempt{Began: 2, TookUs: 5}
	for name, tt := range map[string]struct {
		reports []attempt
		want    []int64
	}{
		"resent":                   {[]attempt{start, result, start, result}, []int64{0, 0, 0, 0}},
		"equal but for the start":  {[]attempt{result, again, again, result}, []int64{0, 1, 0, 0}},
		"the first never finished": {[]attempt{start, {Began: 2}, again}, []int64{0, 0, 1}},
		"resumed from a snapshot":  {[]attempt{result, {Began: 1, TookUs: 9}}, []int64{0, 1}},
		"skipped the second time":  {[]attempt{result, {}}, []int64{0, 0}},
		"stored without a start":   {[]attempt{{TookUs: 5}, {TookUs: 5}, {TookUs: 6}}, []int64{0, 0, 1}},
		"from a sub-overlord":      {[]attempt{{TookUs: 5}, marked, marked}, []int64{0, 1, 0}},
	} {
		h := history{Attempts: make(map[string][]attempt)}
		var got []int64
		for _, a := range tt.reports {
			got = append(got, h.add("patch", a))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: repetitions = %v; want %v", name, got, tt.want)
		}
	}
}

func (s *site) wantMarks(name, machine string, want schedules.Marks) {
	s.t.Helper()
	if got := unfoldUsed(s.ledger.listUsed(s.readPlan(), []string{machine}))[name][machine]; got != want {
		s.t.Errorf("marks of %s = %+v; want %+v", machine, got, want)
	}
}

func TestBegunSlotOutlastsRestartVersionAndRename(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.pass(day)
		begun := schedules.Run{Schedule: s.find("ping").ID, Slot: time.Now().Truncate(day), Machine: "m1", Began: 1}
		foreign := begun
		foreign.Machine = "m2"
		report := schedules.Report{Begun: []schedules.Run{begun, foreign}}
		s.must(s.receiveReport(t.Context(), pki.Identity{Role: pki.Minion, Name: "m1"}, report))

		s.must(s.Storage.AdvanceRename(t.Context(), storage.Rename{Job: "j", Old: "m1", New: "m3"}, storage.RenameDone))
		s.Fleet.Enrolled("m3")
		s.restart()
		s.must(s.set("ping", 9*day))
		s.wantMarks("ping", "m3", schedules.Marks{Slot: begun.Slot.UnixMilli()})
		s.wantMarks("ping", "m2", schedules.Marks{})
	})
}

func TestResultCausesNoOffer(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.pass(day + time.Second) // The lease is renewed.
		a := s.connect("m1")
		s.wantOffers(a, "1/0", "1/1")
		s.report("m1", "m1", call.OK)
		s.Fleet.Enrolled("m3")
		s.wantOffers(a)
	})
}

func TestFreezeIsSoftAndItsSlotsStaySkipped(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		thaw := time.Now().Add(30 * time.Hour)
		coretest.WriteFile(t, s.Core, statedir.Policy, fmt.Sprintf(
			"- {operators: ann, methods: '*', targets: m1, when: 'now > timestamp(%q)'}\n"+
				"- {operators: ann, methods: facts.all, targets: m2}", thaw.Format(time.RFC3339)))
		s.must(s.Access.LoadPolicy())
		s.pass(time.Second)
		for machine, isFinal := range map[string]bool{"m1": false, "m2": true} {
			offer := s.readPlan().makeOffer(pki.Identity{Role: pki.Minion, Name: machine}, time.Now())
			if len(offer.Stops) != 1 || offer.Stops[0].IsFinal != isFinal || offer.Grants != nil {
				t.Errorf("offer for %s = %+v; want one stop with final = %v", machine, offer, isFinal)
			}
		}

		s.restart()
		s.pass(31 * time.Hour)
		s.wantMarks("ping", "m1", schedules.Marks{Skipped: time.Now().UnixMilli()})
	})
}

func TestFailureDuringMaintenanceIsRaisedAtItsEnd(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.pass(day)
		period := maintenance.Period{Since: time.Now().UTC(), Until: time.Now().UTC().Add(time.Minute), By: "ann"}
		_, err := s.Storage.BeginMaintenance(t.Context(), "operator/ann", []string{"m1", "m2"}, period)
		s.must(err)
		s.report("m1", "m1", call.Failed)
		s.want("0 ok, 1 failed, 0 missed, map[]")

		s.restart()
		s.pass(time.Hour)
		s.want("0 ok, 1 failed, 0 missed, map[{ping m1}:failed]")
		s.wantMarks(schedules.AnyName, "m2", schedules.Marks{Skipped: period.Until.UnixMilli()})
	})
}

func TestNewProcessSendsNoScheduleBeforeItsWitnesses(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.pass(time.Hour)
		s.Started = time.Now()
		a := s.connect("m1")
		time.AfterFunc(startTime/2, func() { s.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Now() }) })
		s.must(s.sender.Await(t.Context()))

		a.mu.Lock()
		defer a.mu.Unlock()
		if a.hasDocument {
			t.Errorf("the offers %q have brought a schedule of the snapshot", a.offers)
		}
	})
}

func TestReturnedVersionIsNamedAndNeverGranted(t *testing.T) {
	for name, want := range map[string]string{"untouched": restored, "stopped": stopped, "signed": replaced} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				backup := s.find("ping").encodeRow()
				s.pass(time.Minute)
				s.must(s.set("ping", 9*day))
				lost := s.find("ping")
				s.change(func(d *draft) { d.removeEntry(d.findEntry(lost.ID)) })
				s.must(s.lockAndSave(t.Context()))
				s.must(s.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
					return tx.PutSchedule(t.Context(), backup)
				}))
				s.Storage.ChangeRestore(func(r *store.Restore) { r.Ended = time.Now() })
				s.restart()
				s.pass(time.Minute)
				if got := fmt.Sprint(s.describePing().Unprotected); !strings.HasSuffix(got, "backup:m[1,2]]") {
					t.Errorf("%q may have a newer version; want both machines", got)
				}

				switch name {
				case "stopped":
					s.endPing(stopped)
				case "signed":
					s.must(s.set("ping", 9*day))
				}
				text := schedules.Returned{Signed: lost.signed, Lease: lost.Lease}.CutPiece(0)
				s.must(s.takeBack(m1, text))
				synctest.Wait()
				s.restart()
				e := s.find(lost.ID)
				if warning := s.readPlan().describeOverlooked(e); e.State != want || (warning != "") != (name == "signed") {
					t.Errorf("state %s and warning %q; want %s", e.State, warning, want)
				}
			})
		})
	}
}

func TestHoldPassesOnOnlyRightsLostDuringIt(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.Storage.ChangeRestore(func(r *store.Restore) { r.Since = time.Now() })
		setPolicy := func(line string) {
			coretest.WriteFile(t, s.Core, statedir.Policy, "- {operators: ann, methods: '*', "+line+"}")
			s.must(s.Access.LoadPolicy())
		}
		wantStops := func(want string) {
			t.Helper()
			s.pass(time.Minute)
			got := ""
			for _, machine := range []string{"m1", "m2"} {
				offer := s.readPlan().makeOffer(pki.Identity{Role: pki.Minion, Name: machine}, time.Now())
				for _, stop := range offer.Stops {
					got += fmt.Sprintf("%s final=%v", machine, stop.IsFinal)
				}
			}
			if got != want {
				t.Errorf("stops = %q; want %q", got, want)
			}
		}

		freeze := time.Now().Add(90 * time.Second).Format(time.RFC3339)
		setPolicy(fmt.Sprintf("targets: m1, when: 'now < timestamp(%q)'", freeze))
		wantStops("")
		wantStops("m1 final=false")
		setPolicy("targets: other")
		s.restart()
		wantStops("m1 final=true")
	})
}
