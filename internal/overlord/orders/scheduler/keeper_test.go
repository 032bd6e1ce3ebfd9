package scheduler

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

// site is a Keeper with a real store, two machines without sessions, and ann's daily schedule ping.
type site struct {
	*Keeper
	t     *testing.T
	teams []string // teams makes ann's next certificate one of single sign-on.
}

func (s *site) must(err error) {
	if s.t.Helper(); err != nil {
		s.t.Fatal(err)
	}
}

func withSite(t *testing.T, test func(*testing.T, *site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		co, s := coretest.Open(t), &site{t: t}
		co.Fleet.Load([]string{"m1", "m2"}, nil)
		m, err := methods.New(co)
		s.must(err)
		ac := access.New(co, m)
		tr := targets.New(co, ac)
		ek := eventstore.New(co, tr)
		s.Keeper = New(co, Parts{
			Access: ac, Events: ek, Methods: m, Routes: routes.New(co, ac, tr), Cleanups: cleanups.New(co, ac, ek),
		})
		s.restart()
		s.must(s.set("ping", 365*day))
		test(t, s)
	})
}

func (s *site) restart() {
	s.Keeper = New(s.Core, s.Parts)
	s.must(s.Load(s.t.Context()))
}

func (s *site) find(word string) *entry { return s.readPlan().findEntry(word) }

func (s *site) describePing() *apipb.Schedule { return s.describeEntry(s.readPlan(), s.find("ping")) }

func (s *site) endPing(state string) {
	s.change(func(d *draft) { d.endEntry(d.findEntry("ping"), state, "operator/ann") })
	s.must(s.lockAndSave(s.t.Context()))
}

func (s *site) set(name string, life time.Duration) error {
	return s.setSteps(name, life, `{"steps":[{"call":"test.ping"}]}`)
}

// setSteps signs with a certificate that the store does not know, so ann has no valid login.
func (s *site) setSteps(name string, life time.Duration, args string) error {
	ann, now := pki.Identity{Role: pki.Operator, Name: "ann"}, time.Now()
	key, err := pki.NewKey()
	s.must(err)
	cert, err := s.Keys.Root.Sign(pki.Template{Identity: ann, PublicKey: key.Public(), Teams: s.teams}, now)
	s.must(err)
	signed, err := schedules.Sign(schedules.Document{
		Overlord: s.Config.Name, Name: name, Serial: uint64(now.Unix()), Target: "m*",
		Times: schedules.Times{Every: day, From: now, Until: now.Add(life)},
	}, call.NewSalt(false), []byte(args), key, cert.Raw)
	s.must(err)
	_, err = s.SetSchedule(caller.With(context.Background(), caller.Caller{Identity: ann}),
		&apipb.SetScheduleRequest{Document: []byte(encode(signed))})
	return err
}

func (s *site) pass(d time.Duration) {
	time.Sleep(d)
	s.must(s.Tend(s.t.Context()))
}

func (s *site) report(from, machine string, code call.Code) {
	run := schedules.Run{Schedule: s.find("ping").ID, Slot: time.Now().Truncate(day), Machine: machine, Code: code}
	report := schedules.Report{Runs: []schedules.Run{run}}
	s.must(s.receiveReport(s.t.Context(), pki.Identity{Role: pki.Minion, Name: from}, report))
	s.pass(time.Second)
}

func (s *site) want(text string) {
	s.t.Helper()
	d := s.describePing()
	c, problems := d.Runs[0].Counts, make(map[problemKey]string)
	for open := range s.Events.ListProblems(eventScope) {
		problems[findProblemKey(open)] = open.Key
	}
	if got := fmt.Sprintf("%d ok, %d failed, %d missed, %v", c.Answered, c.Failed, d.Missed, problems); got != text {
		s.t.Errorf("%s; want %s", got, text)
	}
}

func TestResultCountsOnceAndOnlyFromItsMachine(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.pass(day)
		s.report("m1", "m1", call.Failed)
		s.restart()
		s.report("m1", "m1", call.OK)
		s.report("m1", "m2", call.OK)
		s.want("0 ok, 1 failed, 0 missed, map[{ping m1}:failed]")
	})
}

func TestLateResultClosesTheEvent(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.pass(day)
		s.report("m1", "m1", call.OK)
		s.pass(time.Hour)
		s.want("1 ok, 0 failed, 1 missed, map[{ping m2}:missed]")
		for range 2 {
			s.report("m2", "m2", call.OK)
			s.want("2 ok, 0 failed, 0 missed, map[]")
		}
	})
}

func TestLateFailureCountsAfterTheScheduleHasStopped(t *testing.T) {
	wantCounts := func(s *site, want call.Counts) {
		for range 2 { // The machine repeats itself.
			s.report("m2", "m2", call.Failed)
			if got := s.find("ping").book.Load().Closed[0].Counts; got != want {
				s.t.Errorf("counts %+v; want %+v", got, want)
			}
		}
	}
	t.Run("the machine was counted as skipped", func(t *testing.T) {
		withSite(t, func(_ *testing.T, s *site) {
			s.pass(day)
			s.report("m1", "m1", call.OK)
			s.endPing(stopped)
			s.pass(time.Hour)
			wantCounts(s, call.Counts{Targeted: 2, Answered: 1, Failed: 1})
		})
	})
	t.Run("the run did not expect the machine", func(t *testing.T) {
		withSite(t, func(_ *testing.T, s *site) {
			s.endPing(stopped)
			s.pass(day)
			s.report("m1", "m1", call.OK)
			s.pass(time.Hour)
			wantCounts(s, call.Counts{Targeted: 2, Answered: 1, Failed: 1})
		})
	})
}

func (s *site) wantNotice(state, notice string) {
	s.t.Helper()
	if got := s.find("ping").State; got != state || !strings.Contains(fmt.Sprint(s.Notices()), notice) {
		s.t.Errorf("ping is %s, with %v; want %s, with %q", got, s.Notices(), state, notice)
	}
}

func TestScheduleOutlastsTheLoginOfItsSigner(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		for range 5 {
			s.pass(11 * day)
			s.wantNotice(active, "who has no valid login; it runs until you remove")
		}
		s.pass(100 * day) // The overlord was down.
		s.wantNotice(active, "who has no valid login")
	})
}

func TestScheduleOfASingleSignOnLapsesAfterAWarning(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.teams = []string{"db"}
		s.pass(time.Second)
		s.must(s.set("ping", 365*day))
		s.pass(11 * day)
		s.wantNotice(active, "who has no valid login; without one, it runs until")
		s.pass(11 * day)
		s.wantNotice(active, "runs only until")
		s.pass(11 * day)
		s.wantNotice(lapsed, "runs only until")
	})
}

func TestScheduleThatHadLapsedBeforeTheUpgradeStaysLapsed(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		time.Sleep(31 * day)
		s.Storage.RenewsSince = time.Now()
		s.pass(day)
		s.wantNotice(lapsed, "dominion schedule sign ping")
	})
}

func TestFullOverlordStillReplacesASchedule(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		for i := range schedules.Max - 1 {
			s.must(s.set(fmt.Sprint("s", i), day))
		}
		more, replayed := s.set("more", day), s.set("ping", day)
		if call.CodeOf(more) != call.TooMany || call.CodeOf(replayed) != call.Conflict {
			t.Error(more, replayed)
		}
		s.pass(time.Second)
		s.must(s.set("ping", day))
	})
}

func TestScheduleWarnsBeforeItsEnd(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.must(s.set("short", 10*day))
		if s.pass(9*day + time.Hour); !strings.Contains(fmt.Sprint(s.Notices()), "short expires at") {
			t.Error(s.Notices())
		}
		if s.pass(day); s.find("short").State != ended || strings.Contains(fmt.Sprint(s.Notices()), "short") {
			t.Error(s.find("short").State, s.Notices())
		}
	})
}

func TestNewestSlotDecidesTheEvent(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		time.Sleep(2 * day)
		s.report("m1", "m1", call.OK)
		s.want("1 ok, 0 failed, 1 missed, map[{ping m2}:missed]")
	})
}
